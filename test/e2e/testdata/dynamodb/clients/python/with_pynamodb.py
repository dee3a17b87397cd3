"""Follows PynamoDB's documentation, in a function or as a program. The model creates its own table."""

from datetime import datetime, timedelta, timezone
from itertools import islice

from pynamodb.attributes import (
    ListAttribute, MapAttribute, NumberAttribute, TTLAttribute, UnicodeAttribute, UnicodeSetAttribute, UTCDateTimeAttribute,
    VersionAttribute,
)
from pynamodb.connection import Connection
from pynamodb.exceptions import TransactWriteError, UpdateError
from pynamodb.indexes import AllProjection, GlobalSecondaryIndex, KeysOnlyProjection, LocalSecondaryIndex
from pynamodb.models import Model
from pynamodb.transactions import TransactGet, TransactWrite

START = datetime(2024, 1, 1, tzinfo=timezone.utc)


class ByAuthor(GlobalSecondaryIndex):
    class Meta:
        projection = AllProjection()
        read_capacity_units = write_capacity_units = 1

    author = UnicodeAttribute(hash_key=True)
    views = NumberAttribute(range_key=True)


class ByDate(LocalSecondaryIndex):
    class Meta:
        projection = KeysOnlyProjection()

    forum = UnicodeAttribute(hash_key=True)
    posted = UTCDateTimeAttribute(range_key=True)


class Reply(MapAttribute):
    text = UnicodeAttribute()


class Thread(Model):
    class Meta:
        table_name = "Thread"

    forum = UnicodeAttribute(hash_key=True)
    subject = UnicodeAttribute(range_key=True)
    author = UnicodeAttribute()
    views = NumberAttribute(default=0)
    posted = UTCDateTimeAttribute()
    tags = UnicodeSetAttribute(null=True)
    replies = ListAttribute(of=Reply, default=list)
    expires = TTLAttribute(default_for_new=timedelta(days=1))
    version = VersionAttribute()
    by_author = ByAuthor()
    by_date = ByDate()


def handler(event, context):
    forum = event["name"]
    if not Thread.exists():
        Thread.create_table(read_capacity_units=1, write_capacity_units=1, wait=True)
    with Thread.batch_write() as batch:
        for n in range(30):
            batch.save(Thread(forum, f"s{n:02}", author=forum, views=n, posted=START - timedelta(days=n)))
    read(forum)
    update(forum)
    transact(forum)
    return "passed"


def equal(got, want):
    assert got == want, f"got {got!r}, want {want!r}"


def subjects(threads):
    return [t.subject for t in islice(threads, 100)]


def read(forum):
    equal(subjects(Thread.query(forum, Thread.subject.startswith("s1"), Thread.views > 16, page_size=4)), ["s17", "s18", "s19"])
    equal(subjects(Thread.by_author.query(forum, Thread.views.between(8, 10), scan_index_forward=False)), ["s10", "s09", "s08"])
    equal(subjects(Thread.by_date.query(forum, limit=2)), ["s29", "s28"])
    equal(subjects(Thread.scan((Thread.forum == forum) & Thread.views.is_in(3, 4), page_size=7)), ["s03", "s04"])
    equal(sorted(subjects(Thread.batch_get([(forum, "s01"), (forum, "s02"), (forum, "none")]))), ["s01", "s02"])
    equal(Thread.count(forum, filter_condition=Thread.views < 5), 5)


def update(forum):
    Thread(forum, "new", author="ann", posted=START).save(Thread.subject.does_not_exist())
    thread, stale = Thread.get(forum, "new"), Thread.get(forum, "new")
    thread.update(actions=[Thread.views.add(1), Thread.tags.add({"a"}), Thread.replies.set(Thread.replies.append([Reply(text="hi")]))])
    equal((thread.views, thread.tags, thread.replies[0].text, thread.version), (1, {"a"}, "hi", 2))
    try:
        stale.update(actions=[Thread.views.set(9)])
        raise AssertionError("the version was ignored")
    except UpdateError as e:
        equal(e.cause_response_code, "ConditionalCheckFailedException")
    thread.delete()
    equal(Thread.count(forum, Thread.subject == "new"), 0)


def transact(forum):
    def move(views):
        with TransactWrite(connection=Connection()) as transaction:
            transaction.update(Thread.get(forum, "s01"), actions=[Thread.views.add(views)])
            transaction.update(Thread.get(forum, "s05"), actions=[Thread.views.add(-views)], condition=Thread.views >= views)

    move(4)
    try:
        move(4)
        raise AssertionError("the condition was ignored")
    except TransactWriteError as e:
        equal([r and r.code for r in e.cancellation_reasons], [None, "ConditionalCheckFailed"])
    with TransactGet(connection=Connection()) as transaction:
        futures = [transaction.get(Thread, forum, subject) for subject in ("s01", "s05")]
    equal([f.get().views for f in futures], [5, 1])


if __name__ == "__main__":
    print(handler({"name": "pynamodb-outside"}, None))
