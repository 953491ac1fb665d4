"""The fast test of stored dates accepts each real day, so that no day of the year is slower."""

import re
from calendar import monthrange
from itertools import product

from somart.core.validation.form_tests import _CANONICAL


def test_the_fast_test_accepts_exactly_the_days_of_the_calendar():
    is_date = re.compile(_CANONICAL["Date"]).fullmatch
    for year, month, day in product(range(2001, 2101), range(14), range(33)):
        exists = 1 <= month <= 12 and 1 <= day <= monthrange(year, month)[1]
        assert bool(is_date(f"{year}-{month:02}-{day:02}")) == exists, (year, month, day)
