import sys
import unittest

sys.path.append(".covey/sdk")  # for `import covey`

import covey.testing
from fastapi.testclient import TestClient
from tasks import documents
from web import app


class UploadTest(unittest.TestCase):
    def setUp(self):
        self.web = TestClient(app)
        self.cluster = covey.testing.Cluster({"split": documents.split, "count": documents.count}, ["bucket/uploads", "table/results"])

    def upload(self, content):
        return "/customers/acme/documents/" + self.web.post("/customers/acme/documents", content=content).json()["document"]

    def test_shows_the_progress(self):
        with self.cluster:
            document = self.upload(b"one two\f\fthree\f")
            self.assertEqual(self.web.get(document).json(), {"pages": None, "done": 0, "words": 0})
            self.cluster.run(limit=2)  # the split, and one page
            self.assertEqual(self.web.get(document).json(), {"pages": 3, "done": 1, "words": 2})
            self.cluster.run()
            self.assertEqual(self.web.get(document).json(), {"pages": 3, "done": 3, "words": 3})
        self.assertEqual({call.group for call in self.cluster.calls}, {"acme"})

    def test_a_bad_page_fails_alone(self):
        with self.cluster:
            document = self.upload(b"good\f\xff")
            self.cluster.run()
            self.assertEqual(self.web.get(document).json(), {"pages": 2, "done": 1, "words": 1})
            self.assertEqual(self.web.get("/customers/acme").json()["failed"], 1)
            self.assertEqual(self.web.post("/customers/other/retry").json(), {"retried": 0})
            self.assertEqual(self.web.post("/customers/acme/retry").json(), {"retried": 1})

    def test_a_customer_sees_only_its_own_documents(self):
        with self.cluster:
            self.assertEqual(self.web.get(self.upload(b"text").replace("acme", "other")).status_code, 404)


if __name__ == "__main__":
    unittest.main()
