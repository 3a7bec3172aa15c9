"""An application with three precautions that no test on a healthy network can check. See test_shop.py."""
from collections.abc import Callable

import twofold


def place(depot: twofold.Connection, order: str) -> twofold.Ack:
    while True:
        try:
            return depot.publish("orders", order, id=order, timeout=0.2)
        except twofold.Timeout:
            pass


def ship_next(depot: twofold.Connection, ship: Callable[[str], None]) -> None:
    with depot.subscribe("orders", durable="shipping") as orders:
        message = orders.next()
        ship(message.text)
        message.confirm(wait=True)


def price(depot: twofold.Connection, article: str) -> object:
    try:
        return depot.call("prices", "get", article, timeout=0.5)
    except twofold.Timeout:
        return None
