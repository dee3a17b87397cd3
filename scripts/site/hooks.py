"""Adapts the pages, which are written for GitHub, to MkDocs."""

import logging
import re
from pathlib import Path

log = logging.getLogger("mkdocs.hooks")
FENCE = re.compile(r"(^ *```.*?^ *```$)", re.M | re.S)
# What a newcomer searches for is in a guide, and rarely in the history of a decision.
BOOST = {"adr": 0.2, "internals": 0.4, "reference": 0.8}


def on_page_markdown(markdown, page, config, **_):
    if boost := BOOST.get(page.file.src_uri.split("/")[0]):
        page.meta["search"] = {"boost": boost}
    markdown = re.sub(r"^```sh (background|manual|retry)$", "```sh", markdown, flags=re.M)
    # A file's name and a command's output become the titles of their blocks. See test/integration/doc.go.
    markdown = re.sub(r"^\*\*`(.+)`\*\*\n\n(```\w+)$", r'\2 title="\1"', markdown, flags=re.M)
    markdown = re.sub(r"^(The output includes):\n\n```text$", r'```text title="\1"', markdown, flags=re.M)
    parts = FENCE.split(markdown)
    parts[::2] = [adapt_prose(prose, page, config) for prose in parts[::2]]
    return "".join(parts)


def adapt_prose(text, page, config):
    text = re.sub(r"^<!-- test: .* -->\n", "", text, flags=re.M)
    # GitHub lets a list follow a paragraph without an empty line.
    text = re.sub(r"^((?![-| ]|\d+\. ).+)\n(- |1\. )", r"\1\n\n\2", text, flags=re.M)
    return re.sub(r"\]\((\.\./[^)#]*)(#[^)]*)?\)", lambda link: outside_link(link, page, config), text)


def outside_link(link, page, config):
    """Point a link to a file outside docs/ at the repository."""
    docs = Path(config.docs_dir).resolve()
    target = (Path(page.file.abs_src_path).parent / link[1]).resolve()
    if target.is_relative_to(docs):
        return link[0]
    if not target.exists():
        log.warning("%s links to %s, which does not exist", page.file.src_uri, link[1])
        return link[0]
    return f"]({config.repo_url}/blob/main/{target.relative_to(docs.parent)}{link[2] or ''})"
