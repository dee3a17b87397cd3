"""Echoes each request, and lists all that it has parsed at /seen."""

seen = []


def app(environ, start_response):
    method, path = environ["REQUEST_METHOD"], environ["PATH_INFO"]
    seen.append(f"{environ.get('HTTP_X_COVEY_REQUEST_ID')} {method} {path}")
    if path == "/seen":
        body = "\n".join(seen).encode()
    elif path == "/unread":
        body = b"unread"
    else:
        body = f"{method} {path} ".encode() + environ["wsgi.input"].read()
    start_response("200 OK", [("Content-Length", str(len(body)))])
    return [body]
