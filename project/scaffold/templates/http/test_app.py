import unittest

from app import app


class AppTest(unittest.TestCase):
    def test_names_the_path(self):
        body = app({"PATH_INFO": "/cart"}, lambda status, headers: None)
        self.assertEqual(body, [b"Hello from /cart\n"])
