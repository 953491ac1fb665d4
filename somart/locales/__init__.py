"""The notations of languages, and the translations of Soma's own sentences, on Babel."""
