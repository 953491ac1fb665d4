[(block) (arguments) (list)] @indent
["}" ")" "]"] @outdent
