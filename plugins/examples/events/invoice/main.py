"""Writes the invoice for an order. One of three subscribers to the order topic."""

import covey


def handler(order, context):
    lines = [f"Invoice for order {order['id']}", ""]
    total = 0
    for item in order["items"]:
        price = item["count"] * item["cents"]
        total += price
        lines.append(f"{item['count']:>4} x {item['name']:<20} {price / 100:>10.2f}")
    lines.append(f"{'Total':<27} {total / 100:>10.2f}")
    # The write is idempotent, so a redelivered event is harmless.
    covey.bucket("invoices").put(f"{order['id']}.txt", "\n".join(lines) + "\n")
    return {"cents": total}
