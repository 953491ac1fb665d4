"""Row policies: who may read and write each row of a slot (design/serving.md)."""
