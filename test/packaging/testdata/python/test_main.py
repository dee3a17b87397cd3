import unittest

import covey.testing
from main import handler


class HandlerTest(unittest.TestCase):
    def test_counts(self) -> None:
        platform = covey.testing.Platform({"table/visits/quail": 2})
        with covey.testing.call(platform=platform) as context:
            self.assertEqual(handler({"name": "quail"}, context), 3)
        self.assertEqual(platform.sent, [("queue/greetings", b"quail")])

    def test_types_catch_a_mistake(self) -> None:
        with self.assertRaises(TypeError):
            covey.Context().set_status("200")  # type: ignore[arg-type]
