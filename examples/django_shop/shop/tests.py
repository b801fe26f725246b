"""Tests have a pool of their own, and functions and loads see the transaction of the test."""

from django.test import TestCase

from shop.models import Product
from shop.shared import set_price


class ShopTest(TestCase):
    def setUp(self) -> None:
        Product.objects.create(name="tea", cents=300)

    def test_a_new_price_replaces_the_cached_one(self) -> None:
        assert self.client.get("/price/tea").json() == {"cents": 300}
        with self.captureOnCommitCallbacks(execute=True):
            set_price("tea", 350)
        assert self.client.get("/price/tea").json() == {"cents": 350}

    def test_the_sixth_order_is_refused(self) -> None:
        statuses = [self.client.post("/order/tea").status_code for _ in range(6)]
        assert statuses == [200] * 5 + [429]
        assert Product.objects.get().sold == 5

    def test_no_other_process_is_in_the_pool(self) -> None:
        assert len(self.client.get("/members").json()["members"]) == 1
