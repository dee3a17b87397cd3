import os
from wsgiref.simple_server import make_server


def app(environ, start_response):
    start_response("200 OK", [("Content-Type", "text/plain")])
    return [f"Hello from {environ['PATH_INFO']}\n".encode("latin-1")]


if __name__ == "__main__":
    # This server handles one request at a time. In production, run `gunicorn app:app`.
    make_server("127.0.0.1", int(os.environ["PORT"]), app).serve_forever()
