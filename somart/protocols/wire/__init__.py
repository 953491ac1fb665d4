"""What nodes tell each other, and the times and options by which they do."""
