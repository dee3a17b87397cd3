import unittest
from datetime import date

import covey.testing
from main import handler, notify, report


class HandlerTest(unittest.TestCase):
    def test_counts(self) -> None:
        platform = covey.testing.Platform({"table/visits/quail": 2})
        with covey.testing.call(platform=platform) as context:
            self.assertEqual(handler({"name": "quail"}, context), 3)
        self.assertEqual(platform.sent, [("queue/greetings", b"quail")])

    def test_types_check_the_arguments_of_a_task(self) -> None:
        with covey.testing.Cluster(eager=True) as cluster:
            year: int = report(date(2027, 1, 1))
            calls: list[covey.CallID] = report.submit_all([report.bind(date(year, 1, 1))])
            self.assertEqual(covey.wait(calls[0]).json(), 2027)
            notify.submit(7)
            self.assertEqual(cluster.calls[-1].group, "7")
        with self.assertRaises(TypeError):
            report.submit("2027-01-01")  # type: ignore[arg-type]
        with self.assertRaises(TypeError):
            notify.options(delay=3).submit(7, delay=3)  # type: ignore[call-arg]
        with self.assertRaises(TypeError):
            notify.options(countdown=3)  # type: ignore[call-arg]
        with self.assertRaises(TypeError):
            report.bind()  # type: ignore[call-arg]

    def test_types_catch_a_mistake(self) -> None:
        with self.assertRaises(TypeError):
            covey.Context().set_status("200")  # type: ignore[arg-type]
