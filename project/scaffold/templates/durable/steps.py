"""A step may run twice, so give other services an idempotency key, such as the order."""


def charge(order):
    print("charging", order)
    return f"payment-{order}"


def ship(order):
    print("shipping", order)
    return f"parcel-{order}"
