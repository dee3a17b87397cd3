"""The tasks, which run on Covey. A task may run more than once, so repeating one does no harm."""

from typing import Any

import covey

uploads, results = covey.bucket("uploads"), covey.table("results")


def split(event: dict[str, str], context: covey.Context) -> int:
    """Submit one call for each page. A form feed ends a page, as in the output of pdftotext."""
    key = event["key"]
    pages: list[dict[str, Any]] = []
    offset = 0
    with uploads.open(key) as file:
        for text in file.read().removesuffix(b"\f").split(b"\f"):
            pages.append({"key": key, "number": len(pages) + 1, "offset": offset, "length": len(text)})
            offset += len(text) + 1
    results.put(key, len(pages))
    covey.submit_all("count", pages, group=event["customer"], each=lambda page: {"dedup": f"{key}/{page['number']}"})
    return len(pages)


def count(page: dict[str, Any], context: covey.Context) -> int:
    """Count the words of one page. Your own work goes here."""
    content = uploads.get(page["key"], offset=page["offset"], length=page["length"])
    if content is None:
        raise covey.Error("Deleted", "the upload has been deleted", final=True)
    try:
        words = len(content.text().split())
    except UnicodeDecodeError:
        raise covey.Error("NotText", f"page {page['number']} is not UTF-8", final=True) from None
    results.put(f"{page['key']}/{page['number']}", words)
    return words
