import sys
import unittest

sys.path.append(".covey/sdk")  # for `import covey`

from worker.main import counted


class WorkerTest(unittest.TestCase):
    def test_counts_words(self):
        self.assertEqual(counted({"id": "1", "text": "buy more seed"})["words"], 3)


if __name__ == "__main__":
    unittest.main()
