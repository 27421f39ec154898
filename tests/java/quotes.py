"""Checks that the manual quotes the shop's files as they are. `python3 tests/java/quotes.py` needs no Java."""

import re
from pathlib import Path

PAGE = Path(__file__).resolve().parents[2] / "docs/protocols/spring-cloud-and-dubbo.md"


def check_quotes() -> None:
    """Each block of settings must be whole paragraphs of the file that the link before it names."""
    page = PAGE.read_text()
    quotes = re.findall(r"\]\(([^)]+)\):\n\n```\w+\n(.*?)\n```", page, re.DOTALL)
    assert 0 < len(quotes) == len(re.findall("```(?:properties|hcl)", page)), "a block has no link to its file"
    for link, quote in quotes:
        text = (PAGE.parent / link).read_text()
        assert f"\n\n{quote}\n\n" in f"\n\n{text}\n", f"{PAGE.name} differs from {link}"


if __name__ == "__main__":
    check_quotes()
