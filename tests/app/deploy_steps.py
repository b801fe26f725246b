"""The versions of a shop for each row of the tables in docs/deploys.md."""

from functools import partial

from tests.app.versions import ITEMS, function, shop
from tests.support.manual import block

GIFTS = "gifts: list[int] = []"
with_gifts = partial(shop, fields=f"{ITEMS}; {GIFTS}", get="cart.items + cart.gifts")

ENUM = "class State(enum.Enum): OPEN = 1"
with_state = partial(shop, fields=f"{ITEMS}; state: State = State.OPEN")

with_arm = partial(
    shop,
    types="class Gift(BaseModel): n: int",
    fields="items: list[int | Gift] = []",
    get="[getattr(each, 'n', each) for each in cart.items]",
)
with_note = partial(shop, parameters="n: int, note: str = ''")

ALLOW, EXTRA = "model_config = {'extra': 'allow'}", "getattr(cart, 'extra', [])"
with_extra = partial(shop, fields=ALLOW, put=f"cart.extra = {EXTRA} + [n]", get=EXTRA)
beside_extra = partial(with_extra, fields=f"{ALLOW}; {ITEMS}", get=f"{EXTRA} + cart.items")

ALIASED = block("docs/deploys.md", "AliasChoices").splitlines()[-1].strip()
with_lines = partial(shop, put="cart.lines.append(n)", get="cart.lines")


def converting(statement):
    return function("convert", body=f"for user, cart in [*carts.items()]: {statement}")


def with_items(kind, new, **parts):
    """The type of a field, an argument and a result."""
    fields, result = f"items: list[{kind}] = []", f"list[{kind}]"
    return shop(fields=fields, parameters=f"n: {kind}", arguments=new, result=result, **parts)


with_both_keys = partial(
    shop, key="int | str", find="next((k for k in (int(user), str(user)) if k in carts), user)"
)

BASKET, EITHER = "class Basket(BaseModel): lines: list[int] = []", "[*vars(cart).values()][0]"
with_both_classes = partial(
    shop, types=BASKET, entry="Cart | Basket", put=f"{EITHER}.append(n)", get=EITHER
)

OF_DICT_OR_CLASS = "(cart['items'] if type(cart) is dict else cart.items)"
with_dict = partial(
    shop, new="{'items': []}", put=f"{OF_DICT_OR_CLASS}.append(n)", get=OF_DICT_OR_CLASS
)

with_new_names = partial(shop, add="put", show="view")
FORMER_NAMES = """
@app.function(handover=carts)
async def add(user: int, n: int) -> None: carts.setdefault(user, Cart()).items.append(n)
@app.function(handover=carts)
async def show(user: int) -> list[int]: return carts.get(user, Cart()).items
"""

SLOW_PUT = "items = cart.items; await asyncio.sleep(0.2); cart.items = [*items, n]"
LOCKED = shop(
    above="locks = {}",
    writes="carts, serial=False",
    put=f"async with locks.setdefault(user, asyncio.Lock()): {SLOW_PUT}",
)
SERIAL = shop(put=SLOW_PUT, writes="carts, serial=True", reads="carts, serial=False")

STEPS = {
    "add a field": [shop(), with_gifts(), with_gifts(put="cart.gifts.append(n)")],
    "add a member to an enum": [
        with_state(types=ENUM),
        with_state(types=f"{ENUM}; PAID = 2"),
        with_state(types=f"{ENUM}; PAID = 2", put="cart.items += [n]; cart.state = State.PAID"),
    ],
    "rename a member of an enum": [
        with_state(types=f"{ENUM}; {names} = 2", put="cart.items += [n]; cart.state = State(2)")
        for names in ("PAID", "SETTLED = PAID", "SETTLED")
    ],
    "add a type to a union": [shop(), with_arm(), with_arm(put="cart.items.append(Gift(n=n))")],
    "add a parameter": [shop(), with_note(), with_note(arguments="n, 'soon'")],
    "declare an extra field of a model": [
        with_extra(),
        beside_extra(),
        beside_extra(put="cart.items.append(n)"),
    ],
    "remove a field": [
        shop(fields=f"{ITEMS}; owner: str", new="Cart(owner='ada')"),
        shop(fields=f"{ITEMS}; owner: str = ''", new="Cart(owner='ada')"),
        shop(),
    ],
    "remove the last parameter": [
        shop(parameters="n: int, note: str", arguments="n, 'soon'"),
        with_note(arguments="n, 'soon'"),
        with_note(),
        shop(),
    ],
    "rename a field": [
        shop(),
        shop(fields=ALIASED),
        with_lines(fields=ALIASED.replace("items:", "lines:")),
    ],
    "change the type of a field, parameter or result": [
        with_items("float", "float(n)"),
        with_items("float | Decimal", "float(n)"),
        with_items(
            "float | Decimal",
            "Decimal(n)",
            below=converting("cart.items = [*map(Decimal, cart.items)]"),
        ),
        with_items("Decimal", "Decimal(n)"),
    ],
    "change the keys from `int` to `str`": [
        shop(),
        with_both_keys(),
        with_both_keys(user="str(user)", below=converting("carts[str(user)] = carts.pop(user)")),
        shop(key="str", user="str(user)"),
    ],
    "turn a dict into a class": [
        with_dict(entry="dict[str, list[int]]"),
        with_dict(entry="dict[str, list[int]] | Cart"),
        with_dict(
            entry="dict[str, list[int]] | Cart",
            new="Cart()",
            below=converting(f"carts[user] = Cart(items={OF_DICT_OR_CLASS})"),
        ),
        shop(),
    ],
    "replace a class": [
        shop(),
        with_both_classes(),
        with_both_classes(
            new="Basket()", below=converting(f"carts[user] = Basket(lines={EITHER})")
        ),
        with_lines(types=BASKET, entry="Basket", new="Basket()"),
    ],
    "add a function to an `Entries`": [shop(), shop(below=function("close"))],
    "rename a function": [shop(), with_new_names(below=FORMER_NAMES), with_new_names()],
    "add or remove `serial=True`": [LOCKED, SERIAL],
    "move a function to another `Entries`": [
        shop(above=function("about")),
        shop(above=function("about_wishes", "wishes")),
    ],
}
