"""A shop that can sell more than it has, with the assertions of Antithesis's SDK."""

import ctypes
import sys


def refuse(path):
    raise OSError(path)


if sys.argv[1] == "fallback":
    ctypes.CDLL = refuse

from antithesis.assertions import always, always_less_than, sometimes, sometimes_all
from antithesis.lifecycle import setup_complete
from antithesis.random import get_random

setup_complete({})
sold = sum(get_random() % 3 for _ in range(4))
always_less_than(sold, 9, "orders are small", {"price": float("nan")})
sometimes_all({"some": sold > 0, "few": sold < 5}, "a part is sold", {})
always(sold <= 5, "the stock suffices", {"stock": 5})
if sold > 100:
    sometimes(sold > 200, "a bulk order arrives", {})
