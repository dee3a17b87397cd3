"""The price list, which the functions of this folder share."""

CENTS = {"seed": 450, "feeder": 2900}
