"""An app for gunicorn with --preload. The master has used the SDK before it forks, and goes on doing so."""

import threading

import covey


def keep_calling():
    while True:
        try:
            covey.invoke("task", {})  # It is never repeated, so it fails if a worker harms its connection.
        except Exception as err:
            covey.table("notes").put("fork/master failed", repr(err))


covey.invoke("task", {})
threading.Thread(target=keep_calling, daemon=True).start()


def app(environ, start_response):
    call = covey.submit("task", {"path": environ["PATH_INFO"]}, group="fork")
    start_response("200 OK", [])
    return [covey.wait(call).json()["path"].encode()]
