"""What the core asks of this part."""

from .catalogue_files import own_catalogue
from .notations import notation_of

__all__ = ["notation_of", "own_catalogue"]
