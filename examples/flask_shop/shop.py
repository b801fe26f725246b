"""A shop with cached prices."""

import os

import click
from flask import Blueprint, Flask
from flask_limiter import Limiter
from flask_limiter.util import get_remote_address
from flask_sqlalchemy import SQLAlchemy

import gossip
import gossip.contrib.limits
from gossip.contrib.flask import init_app, node

db = SQLAlchemy(engine_options={"pool_pre_ping": True})
limiter = Limiter(get_remote_address, storage_uri="gossip://")
site = gossip.blocking.App("shop")
shop = Blueprint("shop", __name__, cli_group=None)


class Product(db.Model):
    name = db.Column(db.String(50), primary_key=True)
    cents = db.Column(db.Integer)
    sold = db.Column(db.Integer, default=0)


@site.cache(ttl=300)
def price(name: str) -> int | None:
    """Has an application context, and so a session, of its own."""
    return db.session.scalar(db.select(Product.cents).filter_by(name=name))


@site.function()
def sell(name: str) -> int:
    """Returns the ID of the process that ran it."""
    db.session.execute(db.update(Product).filter_by(name=name).values(sold=Product.sold + 1))
    db.session.commit()
    return os.getpid()


@shop.get("/price/<name>")
def show_price(name: str) -> dict[str, int | None]:
    db.session.commit()  # frees this request's database connection, because a load needs one
    return {"cents": price.get(name)}


@shop.post("/order/<name>")
@limiter.limit("5/hour")
def order(name: str) -> dict[str, int]:
    db.session.commit()  # a function needs a connection, too
    return {"sold_by": sell.at_owner(name)}


@shop.get("/members")
def members() -> dict[str, list[str]]:
    return {"members": [member.name for member in node.get().alive()]}


@shop.cli.command("set-price")
@click.argument("name")
@click.argument("cents", type=int)
def set_price(name: str, cents: int) -> None:
    """Sets a price, and drops the old one in all workers that run."""
    db.create_all()
    db.session.merge(Product(name=name, cents=cents))
    db.session.commit()
    price.drop(name)


def create_app(**config: object) -> Flask:
    app = Flask(__name__)
    # psycopg reads PGDATABASE, PGHOST and the others itself.
    database = "postgresql+psycopg://" if "PGDATABASE" in os.environ else "sqlite:///shop.db"
    app.config.update(SQLALCHEMY_DATABASE_URI=database, GOSSIP_LABEL="shop")
    app.config.update(config)
    db.init_app(app)
    limiter.init_app(app)
    app.register_blueprint(shop)
    init_app(app, site)
    return app
