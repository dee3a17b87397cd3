import os
import sys
import unittest

sys.path.append(".covey/sdk")  # for `import covey`
os.environ["COVEY_EAGER"] = "1"  # Each submitted task runs at once, without a cluster.

import covey  # noqa: E402
from tasks import greet  # noqa: E402


class GreetTest(unittest.TestCase):
    def test_greets(self):
        call = greet.submit("quail", excited=True)
        self.assertEqual(covey.wait(call).json(), {"greeting": "Hello, quail!"})

    def test_requires_a_name(self):
        with self.assertRaises(covey.Error):
            greet.submit("")


if __name__ == "__main__":
    unittest.main()
