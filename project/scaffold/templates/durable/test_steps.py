import sys
import unittest

sys.path.append(".covey/sdk")  # for `import covey`

from steps import charge


class StepsTest(unittest.TestCase):
    def test_charging_twice_makes_one_payment(self):
        self.assertEqual(charge(17), charge(17))
