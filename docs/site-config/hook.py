"""Gives the site the layout of the repository, so that a link that works on GitHub also works in the site.

MkDocs publishes one directory, but the manual also links to files outside `docs/`. This hook publishes each page under
its path in the repository, and adds every file that a page links to. It also expands patterns such as
`docs/decisions/0*.md` in the navigation.
"""

import posixpath
import re
from collections.abc import Iterator
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel

ROOT = Path(__file__).resolve().parents[2]
# The path of a relative Markdown link or image, without its anchor.
RELATIVE_LINK = re.compile(r"\]\(([\w./-]+)(?:#[^)]*)?\)")
IMAGE_SUFFIXES = {".png", ".svg"}

# An entry is a path, or a title with a path or with further entries.
Navigation = list[str | dict[str, "str | Navigation"]]


def matching_paths(pattern: str) -> list[str]:
    """Returns the files that match a pattern, relative to the root of the repository."""
    return sorted(path.relative_to(ROOT).as_posix() for path in ROOT.glob(pattern))


def expand_patterns(navigation: Navigation) -> Navigation:
    """Replaces each path that contains `*` with the files that match it."""
    expanded: Navigation = []
    for entry in navigation:
        if isinstance(entry, str):
            expanded.extend(matching_paths(entry) if "*" in entry else [entry])
            continue
        for title, content in entry.items():
            expanded.append({title: content if isinstance(content, str) else expand_patterns(content)})
    return expanded


def navigation_paths(navigation: Navigation) -> Iterator[str]:
    """Yields the path of every page in the navigation."""
    for entry in navigation:
        for content in [entry] if isinstance(entry, str) else entry.values():
            if isinstance(content, str):
                yield content
            else:
                yield from navigation_paths(content)


def with_linked_files(pages: set[str]) -> set[str]:
    """Returns the pages and all files that their links lead to. Missing files are left for MkDocs to report."""
    found: set[str] = set()
    pending = list(pages)
    while pending:
        path = pending.pop()
        if path in found or path.startswith(("../", "/")) or not (ROOT / path).is_file():
            continue
        found.add(path)
        if path.endswith(".md"):
            for link in RELATIVE_LINK.findall((ROOT / path).read_text(encoding="utf-8")):
                pending.append(posixpath.normpath(posixpath.join(posixpath.dirname(path), link)))
    return found


def site_file(path: str, config: MkDocsConfig) -> File:
    """Describes how one file of the repository is published."""
    file = File(path, str(ROOT), config.site_dir, config.use_directory_urls)
    if not file.is_documentation_page():
        if Path(path).suffix not in IMAGE_SUFFIXES | {".txt"}:
            # A browser shows a `.txt` file, but would download a source file.
            file.dest_uri = f"{path}.txt"
    elif not path.startswith("docs/"):
        # Only the pages below `docs/` must be in the navigation.
        file.inclusion = InclusionLevel.NOT_IN_NAV
    return file


def on_config(config: MkDocsConfig) -> MkDocsConfig:
    config.nav = expand_patterns(config.nav or [])
    return config


def on_files(files: Files, config: MkDocsConfig) -> Files:
    pages = {*matching_paths("docs/**/*.md"), *navigation_paths(config.nav or [])}
    for path in sorted(with_linked_files(pages)):
        files.append(site_file(path, config))
    return files
