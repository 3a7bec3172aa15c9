"""One of these tests fails if shop.py omits the `id`, confirms before the work, or omits the call's `timeout`."""
# mypy: ignore-errors
import pytest
import shop
import twofold


def test_order_is_stored_once_when_acks_are_lost(lab, depot):
    shop.place(depot, "order-1")
    lab.now("for 2s both blackhole in")
    assert shop.place(depot, "order-2").seq == 2


def test_order_comes_again_when_shipping_fails(lab, depot):
    def ship_in_an_outage(order):
        lab.now("both blackhole in")
        depot.publish("labels", order, timeout=0.2)

    shop.place(depot, "order-1")
    shop.place(depot, "order-2")
    with pytest.raises(twofold.Timeout):
        shop.ship_next(depot, ship_in_an_outage)
    lab.heal()
    shipped = []
    shop.ship_next(depot, shipped.append)
    assert shipped == ["order-1"]


def test_price_gives_up_in_an_outage(lab, depot):
    with depot.serve("prices", lambda method, article: "4.50"):
        lab.now("for 10s both blackhole")
        assert shop.price(depot, "tea") is None
        lab.heal()
