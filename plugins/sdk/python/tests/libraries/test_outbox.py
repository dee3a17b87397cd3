"""Tests submissions in the transactions of psycopg, SQLAlchemy and Django. DATABASE_URL names a PostgreSQL, and MIGRATION creates the outbox."""

import contextlib
import http.server
import json
import os
import threading
import unittest
from datetime import timedelta
from unittest import mock
from urllib.parse import urlsplit

import covey
import covey.testing
import django
import django.test
import psycopg
import psycopg2
import sqlalchemy
from asgiref.sync import async_to_sync
from covey import _atomic, _context, _host, _middleware
from django.conf import settings
from django.db import connection, connections, transaction
from opentelemetry.sdk.trace import TracerProvider
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

URL = os.environ["DATABASE_URL"]
_url = urlsplit(URL)
_postgres = {"ENGINE": "django.db.backends.postgresql", "NAME": _url.path[1:], "USER": _url.username, "PASSWORD": _url.password}
_postgres.update(HOST=_url.hostname, PORT=_url.port)
settings.configure(
    TASKS={"default": {"BACKEND": "covey.django.TaskBackend"}},
    DATABASES={
        "sqlite": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"},
        "default": _postgres,
        "bare": {**_postgres, "OPTIONS": {"options": "-c search_path=pg_catalog"}},  # It sees no outbox.
    },
)
django.setup()

import django_tasks  # noqa: E402

JSON, TEXT = {"content_type": "application/json"}, {"content_type": "text/plain; charset=utf-8"}
AWKWARD = "it's 100% %s %(p0_0)s :p0_0 $1 \\ \" é"
BINARY = bytes(range(256))


def sql(statement):
    with psycopg.connect(URL, autocommit=True) as own:
        cursor = own.execute(statement)
        return cursor.description and cursor.fetchall()


def take():
    """Remove the committed rows, and return them in order."""
    rows = sql("WITH gone AS (DELETE FROM covey_outbox RETURNING *) SELECT id, app, name, options::json, payload FROM gone ORDER BY seq")
    return [tuple(row) for row in rows]


def taken_ids():
    return [row[0] for row in take()]


def setUpModule():
    sql(os.environ["MIGRATION"])
    unittest.addModuleCleanup(sql, "DROP TABLE covey_outbox")


@contextlib.contextmanager
def running(**fields):
    token = _context._current.set(covey.Context("call", **fields))
    yield
    _context._current.reset(token)


@covey.task
def ship(order: int, note: str = "") -> int:
    return order


@django_tasks.task
def receipt(order): ...


class Libraries(unittest.IsolatedAsyncioTestCase):
    def assert_rows(self, ids):
        self.assertEqual(take(), [
            (ids[0], "default", "f", {**TEXT, "dedup": AWKWARD}, AWKWARD.encode()),
            (ids[1], "default", "f", {"content_type": "application/octet-stream"}, BINARY),
            (ids[2], "default", "f", {"content_type": "application/octet-stream"}, b""),
            (ids[3], "default", "f", JSON, b"null"),
        ])

    def check(self, tx, owner):
        for end in owner.rollback, owner.commit:
            ids = [covey.submit("f", AWKWARD, dedup=AWKWARD, tx=tx), *covey.submit_all("f", [BINARY, b"", None], tx=tx)]
            self.assertEqual(take(), [])
            end()
        self.assert_rows(ids)

    async def acheck(self, tx, owner):
        for end in owner.rollback, owner.commit:
            ids = [await covey.asubmit("f", AWKWARD, dedup=AWKWARD, tx=tx), *await covey.asubmit_all("f", [BINARY, b"", None], tx=tx)]
            self.assertEqual(take(), [])
            await end()
        self.assert_rows(ids)
        with self.assertRaisesRegex(TypeError, "use asubmit"):
            covey.submit("f", tx=tx)

    def test_psycopg(self):
        for own in psycopg.connect(URL), psycopg.connect(URL, cursor_factory=psycopg.RawCursor), psycopg2.connect(URL):
            with self.subTest(own), contextlib.closing(own):
                self.check(own, own)
                cursor = own.cursor()
                cursor.execute("SELECT 7")
                self.check(cursor, own)
                self.assertEqual(cursor.fetchone(), (7,))

    async def test_async_psycopg(self):
        async with await psycopg.AsyncConnection.connect(URL) as own:
            await self.acheck(own, own)
            await self.acheck(own.cursor(), own)

    def test_sqlalchemy(self):
        for driver in "psycopg", "psycopg2":
            engine = sqlalchemy.create_engine(_url._replace(scheme="postgresql+" + driver).geturl(), poolclass=sqlalchemy.NullPool)
            for tx in engine.connect(), orm.Session(engine), orm.scoped_session(orm.sessionmaker(engine)):
                with self.subTest(driver=driver, tx=tx), contextlib.closing(tx):
                    self.check(tx, tx)
            with self.assertRaisesRegex(TypeError, "not sqlalchemy.engine.base.Engine"):
                covey.submit("f", tx=engine)

    async def test_async_sqlalchemy(self):
        for driver in "psycopg", "asyncpg":
            engine = create_async_engine(_url._replace(scheme="postgresql+" + driver).geturl(), poolclass=sqlalchemy.NullPool)
            for opening in engine.connect(), AsyncSession(engine):
                async with opening as tx:
                    await self.acheck(tx, tx)

    async def test_anything_else_is_refused(self):
        with psycopg.connect(URL) as blocking, self.assertRaisesRegex(TypeError, "use submit"):
            await ship.options(tx=blocking).asubmit(1)
        for tx in True, URL, connections["sqlite"]:
            with self.subTest(tx), self.assertRaisesRegex(TypeError, "^tx "):
                covey.submit("f", tx=tx)


class Rows(unittest.TestCase):
    def setUp(self):
        self.tx = self.enterContext(psycopg.connect(URL, autocommit=True))

    def test_options(self):
        options = {"group": "acme", "priority": "low", "key": "k\0", "dedup": "d", "replace": True, "attributes": {"n": 1}}
        call = ship.options(tx=self.tx, delay=timedelta(seconds=2), **options).submit(7)
        self.assertRegex(call, "^tx-[0-9a-f]{32}$")
        self.assertFalse(call.duplicate)
        want = {"group": "acme", "priority": "low", "order_key": "k\0", "dedup": "d", "replace": True, "delay_ms": 2000, "attributes": {"n": "1"}}
        self.assertEqual(take(), [(call, "default", "ship", {**JSON, **want}, b'{"order":7}')])

    def test_unique_and_after(self):
        ship.options(tx=self.tx, unique="u", after="g").submit(7)
        covey.submit_all("f", [1], after="g", each=lambda _: {"unique": "u"}, tx=self.tx)
        self.assertEqual([row[3] for row in take()], [{**JSON, "unique": "u", "after": "g"}] * 2)

    def test_bytes_have_the_type_of_an_ordinary_submission(self):
        covey.submit("f", b"{}", tx=self.tx)
        self.assertEqual(take()[0][3], {"content_type": _host.BYTES_PAYLOAD})

    def test_the_app(self):
        with mock.patch.dict(os.environ, COVEY_APP="shop"):
            covey.submit("f:live", tx=self.tx)
            covey.submit("f@mail:3", tx=self.tx)
            covey.Client(app="own").submit("f", tx=self.tx)
        self.assertEqual([row[1:3] for row in take()], [("shop", "f:live"), ("mail", "f:3"), ("own", "f")])

    def test_a_row_inherits_from_the_running_call(self):
        with running(app="shop", function="worker", task="pack", depth=2, trace="trace", attributes={"covey-group": "acme"}):
            for name, group in ("f", None), ("f", "other"), ("f", ""), ("f@mail", None):
                covey.submit(name, group=group, tx=self.tx)
        always = {**JSON, "parent": "pack", "depth": 2, "trace": "trace"}
        want = [("shop", {**always, "group": "acme"}), ("shop", {**always, "group": "other"}), ("shop", always), ("mail", always)]
        self.assertEqual([(row[1], row[3]) for row in take()], want)

    def test_middleware_and_the_current_span_apply(self):
        self.enterContext(mock.patch.object(_middleware, "_of_submissions", []))

        @covey.around_submit
        def language(submission):
            submission.attributes["language"] = "de"
            yield

        with running(trace="outer"), TracerProvider().get_tracer("test").start_as_current_span("request") as span:
            ship.options(tx=self.tx).submit(1)
        options = take()[0][3]
        self.assertEqual(options["attributes"], {"language": "de"})
        self.assertIn(f"{span.get_span_context().span_id:016x}", options["trace"])

    def test_many_calls_keep_their_order(self):
        for payloads in [], list(range(14_000)), [bytes(6 << 20)] * 4:
            ids = covey.submit_all("f", payloads, tx=self.tx)
            self.assertEqual((len(ids), taken_ids()), (len(payloads), ids))

    def test_an_invalid_call_inserts_nothing_and_spares_the_transaction(self):
        invalid = [{"priority": "top"}, {"replace": True}, {"group": ".."}, {"key": "k" * 4097}, {"delay": 367 * 86400}]
        invalid += [{"unique": "k" * 4097}, {"unique": "u", "dedup": "d", "replace": True}, {"after": ".."}]
        with self.tx.transaction():
            for options in invalid:
                with self.subTest(options), self.assertRaises(covey.Error):
                    covey.submit_all("f", [{}] * 1000 + [options], each=lambda own: own, tx=self.tx)
            others = [{"payload": bytes((6 << 20) + 1)}, {"attributes": {"A": 1}}, {"attributes": {"a": "x" * 40_000}}, {"retry_id": "0" * 26}]
            for options in *others, {"name": "shop/f"}, {"name": ""}, {"name": "f" * 257}:
                with self.subTest(list(options)), self.assertRaises(covey.Error):
                    covey.submit(**{"name": "f", **options}, tx=self.tx)
            valid = covey.submit("f", tx=self.tx)
        self.assertEqual(taken_ids(), [valid])

    def test_a_fake_and_eager_take_the_call(self):
        with covey.testing.Cluster() as cluster:
            ship.options(tx=self.tx).submit(1)
            covey.submit_all("ship", [{"order": 2}], tx=self.tx)
        self.assertEqual(len(cluster.calls), 2)
        with mock.patch.dict(os.environ, COVEY_EAGER="1"), transaction.atomic():
            self.assertEqual([covey.wait(task.submit(3)).json() for task in (ship, ship.options(tx=self.tx))], [3, 3])
        self.assertEqual(take(), [])


class Node(http.server.BaseHTTPRequestHandler):
    """Notes the calls and the changes of schedules that it gets, and refuses those with the group "refused"."""

    ids = []
    calls = []
    changes = []  # of schedules

    def do_PUT(self):
        spec = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if not spec.get("dry_run"):
            self.changes.append(spec["key"])
        is_refused = spec["cron"] == "never" or (spec.get("group") == "refused" and not spec.get("dry_run"))
        self.answer(400 if is_refused else 200, {})

    def do_DELETE(self):
        self.changes.append(urlsplit(self.path).query)
        self.answer(200, {})

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.path.endswith("/submissions"):
            calls = json.loads(body.partition(b"\n")[0])["calls"]
        else:
            calls = [{"id": self.headers["X-Covey-Request-Id"]}]
        refused = [{"id": call["id"], "reason": "no"} for call in calls if call.get("group") == "refused"]
        self.ids += [call["id"] for call in calls if call.get("group") != "refused"]
        self.calls += calls
        self.answer(202, {"id": calls[0]["id"], "refused": refused})

    def answer(self, status, value):
        answer = json.dumps(value).encode()
        self.send_response(status)
        self.send_header("X-Covey-Request-Id", self.headers["X-Covey-Request-Id"])
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)

    def log_message(self, *_): ...


class Django(unittest.TestCase):
    def setUp(self):
        server = self.enterContext(http.server.HTTPServer(("127.0.0.1", 0), Node))
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        self.addCleanup(server.shutdown)
        self.client = covey.Client(f"127.0.0.1:{server.server_port}", "token")
        self.ship = ship.options(client=self.client)
        Node.ids.clear()

    def submit_with_rollbacks(self, using):
        """Return the ids of the calls that are committed."""
        with transaction.atomic(using):
            self.ship.submit(1)
            transaction.set_rollback(True, using)
        with transaction.atomic(using):
            ids = [self.ship.submit(2), self.ship.submit(3, "large" * 10_000)]
            with transaction.atomic(using):
                self.ship.submit(4)
                transaction.set_rollback(True, using)
            ids += self.ship.submit_all([ship.bind(5), ship.bind(6)])
            ids.append(async_to_sync(self.ship.asubmit)(7))
            ids += async_to_sync(self.ship.asubmit_all)([ship.bind(8)])
            self.assertEqual((take(), Node.ids), ([], []))
        for id_ in ids:
            self.assertRegex(id_, "^tx-")
        return ids

    def test_atomic_uses_the_outbox(self):
        ids = self.submit_with_rollbacks("default")
        self.assertEqual((taken_ids(), Node.ids), (ids, []))

    def test_without_an_outbox_it_submits_on_commit(self):
        for using in "bare", "sqlite":
            Node.ids.clear()
            with self.assertNoLogs("covey"):
                self.assertEqual((self.submit_with_rollbacks(using), take()), (Node.ids, []))

    def test_unique_and_after_wait_for_the_commit(self):
        with transaction.atomic("sqlite"):
            self.ship.options(unique="u", after="g").submit(1)
        self.assertEqual((Node.calls[-1]["unique"], Node.calls[-1]["after"]), ("u", "g"))

    def test_a_tasks_schedules_change_on_commit(self):
        for rolls_back in True, False:
            Node.changes.clear()
            with transaction.atomic():
                self.ship.schedule("a", "0 6 * * *", 1)
                async_to_sync(self.ship.aschedule)("b", "0 6 * * *", 2)
                self.assertTrue(self.ship.unschedule("c") and async_to_sync(self.ship.aunschedule)("d"))
                self.ship.options(tx=False).schedule("at once", "0 6 * * *", 3)
                transaction.set_rollback(rolls_back)
            self.assertEqual((Node.changes, take()), (["at once"] if rolls_back else ["at once", "a", "b", "key=c", "key=d"], []))

    def test_an_invalid_schedule_raises_before_the_commit(self):
        Node.changes.clear()
        with self.assertNoLogs("covey"), transaction.atomic():
            for schedule in self.ship.schedule, async_to_sync(self.ship.aschedule):
                self.assertRaises(covey.Error, schedule, "nightly", "never", 1)
        self.assertEqual(Node.changes, [])

    def test_a_schedule_that_is_refused_after_the_commit_is_logged(self):
        with self.assertLogs("covey", "ERROR") as logs, transaction.atomic():
            self.ship.options(group="refused").schedule("nightly", "0 6 * * *", 1)
        self.assertIn("the schedule 'nightly' of ship", logs.output[0])

    def test_an_outbox_is_noticed_once_it_exists(self):
        _atomic._with_outbox.clear()
        sql("ALTER TABLE covey_outbox RENAME TO absent")
        with transaction.atomic():
            before = self.ship.submit(1)
        sql("ALTER TABLE absent RENAME TO covey_outbox")
        with transaction.atomic():
            after = [self.ship.submit(2)]
            with django.test.utils.CaptureQueriesContext(connection) as queries:
                after.append(self.ship.submit(3))
        self.assertEqual((Node.ids, taken_ids(), len(queries)), ([before], after, 1))

    def test_a_failure_after_the_commit_is_logged_and_stops_no_other_call(self):
        with self.assertLogs("covey", "ERROR") as logs, transaction.atomic("sqlite"):
            lost, kept = self.ship.options(group="refused").submit(1), self.ship.submit(2)
        self.assertIn(lost, logs.output[0])
        self.assertEqual(Node.ids, [kept])

    def test_in_a_function_it_submits_on_commit_as_the_running_call(self):
        node = self.enterContext(mock.patch.object(_host, "_node"))
        node.call.return_value = covey.Reply(b'{"ids": ["stored"]}')
        with transaction.atomic("sqlite"), running(task="pack"):
            call = ship.submit(1)
            with self.assertRaisesRegex(covey.Error, "create an outbox"):
                ship.submit(2, "large" * 10_000)
        _, _, body, _, context, _ = node.call.call_args.args
        self.assertEqual((json.loads(body.partition(b"\n")[0])["calls"][0]["id"], context.task), (call, "pack"))

    def test_what_is_submitted_at_once(self):
        ids = [self.ship.submit(1)]
        with transaction.atomic():
            ids += [self.ship.options(tx=False).submit(2), self.ship.options(tx=None).submit(3), self.client.submit("ship")]
            ids += self.client.submit_all("ship", [{}])
            self.assertEqual(Node.ids, ids)
        self.assertEqual(take(), [])

    def test_the_default_database_counts_among_several(self):
        with transaction.atomic("sqlite"), transaction.atomic(), transaction.atomic("bare"):
            call = self.ship.submit(1)
        self.assertEqual((taken_ids(), Node.ids), ([call], []))

    def test_a_given_connection(self):
        for rolls_back in True, False:
            with transaction.atomic():
                ids = [covey.submit("f", BINARY, tx=connection), async_to_sync(covey.asubmit)("f", AWKWARD, tx=connections["default"])]
                transaction.set_rollback(rolls_back)
        self.assertEqual([(row[0], row[4]) for row in take()], [(ids[0], BINARY), (ids[1], AWKWARD.encode())])

    def test_djangos_own_tasks(self):
        with transaction.atomic():
            ids = [receipt.enqueue(1).id, async_to_sync(receipt.aenqueue)(2).id]
        self.assertEqual(taken_ids(), ids)
