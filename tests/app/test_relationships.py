"""A row of SQLModel that has arrived never claims to have no related rows when it may have some."""

import copy
import pickle
from types import SimpleNamespace

import pytest

from gossip._app.values.codec import Codec

pytestmark = pytest.mark.slow  # the import takes half a second


def sent(row, *, private=False):
    codec = Codec(type(row), "it", private=private)
    return codec.decode(codec.encode(row))


@pytest.fixture(scope="module")
def models():
    from sqlalchemy.orm import registry
    from sqlmodel import Field, Relationship, SQLModel

    class Base(SQLModel, registry=registry()):
        pass

    class Shelf(Base, table=True):
        id: int | None = Field(default=None, primary_key=True)
        room: str
        books: list["Book"] = Relationship(back_populates="shelf")

    class Book(Base, table=True):
        id: int | None = Field(default=None, primary_key=True)
        shelf_id: int | None = Field(default=None, foreign_key="shelf.id")
        shelf: Shelf | None = Relationship(back_populates="books")

    return Shelf, Book


@pytest.fixture
def db(models):
    """Has shelf 1 with books 1 and 2, and the empty shelf 2."""
    from sqlalchemy.orm.exc import DetachedInstanceError
    from sqlmodel import Session, create_engine

    shelf, book = models
    shelf.metadata.create_all(engine := create_engine("sqlite://"))
    with Session(engine) as session:
        session.add(shelf(id=1, room="hall", books=[book(id=1), book(id=2)]))
        session.add(shelf(id=2, room="attic"))
        session.commit()
        session.expunge_all()
        yield SimpleNamespace(
            Shelf=shelf,
            Book=book,
            session=session,
            refuses=lambda name: pytest.raises(DetachedInstanceError, match=f"{name} was not sent"),
        )
    engine.dispose()


@pytest.mark.parametrize("is_loaded", [False, True])
def test_reading_a_relationship_that_was_not_sent_raises(db, is_loaded, caplog):
    shelf, book = db.session.get(db.Shelf, 1), db.session.get(db.Book, 1)
    if is_loaded:
        assert shelf.books
        assert book.shelf
    with db.refuses("Shelf.books"):
        sent(shelf).books.append(db.Book(id=3))
    with db.refuses("Book.shelf"):
        assert sent(book).shelf
    assert ("the relationship Shelf.books is not sent" in caplog.text) == is_loaded


def test_it_still_raises_after_the_row_was_passed_on_or_got_a_child(db):
    shelf = sent(sent(db.session.get(db.Shelf, 1)))
    db.Book(id=3, shelf=shelf)
    with db.refuses("Shelf.books"):
        assert shelf.books
    assert shelf.model_dump() == {"id": 1, "room": "hall"}


def test_a_pickle_names_nothing_of_the_library_and_its_row_still_raises(db, monkeypatch):
    db.Shelf.__qualname__ = "Shelf"  # pickle looks a class up in its module
    monkeypatch.setitem(globals(), "Shelf", db.Shelf)
    shelf = sent(db.session.get(db.Shelf, 1))
    data = pickle.dumps(shelf)
    assert b"gossip" not in data
    for each in pickle.loads(data), copy.deepcopy(shelf), shelf:
        with db.refuses("Shelf.books"):
            assert each.books


def test_a_relationship_that_is_known_to_be_empty_stays_readable(db):
    empty = db.session.get(db.Shelf, 2)
    assert empty.books == sent(empty).books == sent(db.Shelf(room="new")).books == []


def test_a_merge_keeps_the_related_rows(db):
    shelf = sent(db.session.get(db.Shelf, 1))
    shelf.room = "study"
    db.session.merge(db.Book(id=3, shelf=shelf))
    db.session.commit()
    stored = db.session.get(db.Shelf, 1)
    assert (stored.room, {each.id for each in stored.books}) == ("study", {1, 2, 3})


def test_a_row_that_is_added_is_inserted_and_then_loads_its_relationship(db):
    shelf = sent(db.session.get(db.Shelf, 1))
    shelf.id = 7
    db.session.add_all([shelf, db.Book(id=3, shelf_id=7)])
    db.session.flush()
    assert [each.id for each in shelf.books] == [3]


def test_an_entry_names_no_relationship_and_warns_of_a_loaded_one(db, caplog):
    shelf = db.session.get(db.Shelf, 1)
    assert b"books" not in bytes(Codec(db.Shelf, "it", private=True).encode(shelf))
    assert shelf.books
    sent(shelf, private=True)
    assert "the relationship Shelf.books is not sent" in caplog.text
