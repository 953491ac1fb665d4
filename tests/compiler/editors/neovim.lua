-- One session of somebody who writes a program in Neovim. What the editor shows at each step goes as
-- JSON into the file that $REPORT names; test_neovim.py looks at it.

local seen = {}
local patience = 60000 -- milliseconds until a step is given up

local function wait(what, condition)
  if not vim.wait(patience, condition, 20) then
    error("still waiting for " .. what)
  end
end

local function lines(buffer)
  return table.concat(vim.api.nvim_buf_get_lines(buffer or 0, 0, -1, false), "\n")
end

-- Puts the cursor on the first place of a text, so many characters behind its begin.
local function go(text, behind)
  vim.api.nvim_win_set_cursor(0, { 1, 0 })
  local pattern = "\\V" .. vim.fn.escape(text, "\\"):gsub("\n", "\\n")
  assert(vim.fn.search(pattern, "cW") > 0, text .. " is not there")
  local place = vim.api.nvim_win_get_cursor(0)
  vim.api.nvim_win_set_cursor(0, { place[1], place[2] + (behind or 0) })
end

local function press(keys, mode)
  vim.api.nvim_feedkeys(vim.api.nvim_replace_termcodes(keys, true, true, true), mode, false)
end

-- Types and asks for a completion, as <C-x><C-o> does; the words of the menu.
local function complete(keys)
  local words, asked = nil, vim.uv.now()
  local timer = assert(vim.uv.new_timer())
  timer:start(50, 50, vim.schedule_wrap(function()
    if words then
      return
    end
    local late = vim.uv.now() - asked > patience
    if vim.fn.pumvisible() == 1 or late then
      local shown = vim.fn.complete_info({ "items" }).items
      words = vim.tbl_map(function(item) return item.word end, shown)
      vim.api.nvim_input("<C-e><Esc>")
    end
  end))
  press(keys .. "<C-x><C-o>", "x!")
  timer:close()
  return words
end

local function float()
  for _, window in ipairs(vim.api.nvim_list_wins()) do
    if vim.api.nvim_win_get_config(window).relative ~= "" then
      return window
    end
  end
end

local function errors()
  return vim.diagnostic.get(0, { severity = vim.diagnostic.severity.ERROR })
end

local steps = {}

function steps.attached()
  wait("the server", function() return #vim.lsp.get_clients({ bufnr = 0 }) == 1 end)
  seen.colours = vim.treesitter.highlighter.active[vim.api.nvim_get_current_buf()] ~= nil
  go("cell Shop")
  vim.treesitter.get_parser(0):parse()
  seen.captures = vim.treesitter.get_captures_at_cursor(0)
end

function steps.diagnostics()
  go("shown(id)")
  press("cwshwon<Esc>", "x")
  wait("an error", function() return #errors() > 0 end)
  seen.error = errors()[1].message
  seen.error_line = errors()[1].lnum + 1
end

function steps.action()
  vim.ui.select = function(actions, _, choose) choose(actions[1], 1) end
  go("shwon")
  vim.lsp.buf.code_action()
  wait("the repair", function() return not lines():find("shwon") end)
  wait("no error", function() return #errors() == 0 end)
end

function steps.hover()
  go("buy(item", 1)
  vim.lsp.buf.hover()
  wait("the hover", float)
  seen.hover = lines(vim.api.nvim_win_get_buf(float()))
  vim.api.nvim_win_close(float(), true)
end

function steps.completion()
  go('"paid")')
  seen.states = complete('C"')
  press("u", "x")
  go("transition(id")
  seen.operations = complete("Corders.")
  press("u", "x")
  go("transition(id")
  seen.fields = complete("Clet a = Address { street: item }<CR>a.")
  press("u", "x")
  go("transition(id")
  seen.builtins = complete("Cto_")
  press("u", "x")
  wait("no error", function() return #errors() == 0 end)
end

function steps.definition()
  go("shown(id)")
  local before = vim.api.nvim_win_get_cursor(0)[1]
  vim.lsp.buf.definition()
  wait("the jump", function() return vim.api.nvim_win_get_cursor(0)[1] ~= before end)
  seen.definition = vim.api.nvim_get_current_line()
end

function steps.references()
  go("orders.set")
  vim.lsp.buf.references()
  wait("the list", function() return #vim.fn.getqflist() > 0 end)
  seen.references = vim.tbl_map(function(found) return found.lnum end, vim.fn.getqflist())
  vim.cmd("cclose")
end

function steps.symbols()
  vim.lsp.buf.document_symbol()
  wait("the outline", function() return #vim.fn.getloclist(0) > 0 end)
  seen.symbols = vim.tbl_map(function(found) return found.text end, vim.fn.getloclist(0))
  vim.cmd("lclose")
end

function steps.lens()
  vim.lsp.codelens.enable(true, { bufnr = 0 })
  local function found() return vim.lsp.codelens.get({ bufnr = 0 }) end
  wait("the lenses", function() return #found() > 0 end)
  seen.lenses = vim.tbl_map(function(one) return (one.lens or one).command.title end, found())
end

function steps.rename()
  go("shown(id)")
  vim.lsp.buf.rename("present")
  wait("the new name", function() return not lines():find("shown") end)
  seen.renamed = select(2, lines():gsub("present%(", ""))
end

function steps.formatting()
  local before = lines()
  go("on pay")
  press("0d^A  <Esc>", "x")
  assert(lines() ~= before)
  vim.lsp.buf.format()
  seen.formatted = lines() == before
end

local order = {
  "attached", "diagnostics", "action", "hover", "completion", "definition", "references", "symbols",
  "lens", "rename", "formatting",
}
for _, name in ipairs(order) do
  local fine, problem = xpcall(steps[name], debug.traceback)
  if not fine then
    seen.problem = name .. ": " .. problem
    break
  end
end
seen.text = lines()
vim.fn.writefile({ vim.json.encode(seen) }, vim.env.REPORT)
vim.cmd("qall!")
