"""Generates dates and times as programs, spreadsheets and people write them."""

from __future__ import annotations

from datetime import datetime, timedelta
from random import Random

#: Formats of `strftime`. With the wrong DateStyle, some give another date and some an error.
DATES = (
    "%Y-%m-%d|%Y/%-m/%-d|%Y.%m.%d|%Y%m%d|%y%m%d|%Y-%j|%-m/%-d/%Y|%m/%d/%y|%m-%d-%Y|%d/%m/%Y|%d.%m.%Y|%-d.%-m.%y|%y-%m-%d"
    "|%d %m %Y|%d-%b-%y|%-d-%B-%Y|%b-%d-%Y|%Y-%b-%d|%d/%b/%Y|%d%b%Y|%-d %B %Y|%d %b %y|%b %-d, %Y|%B %d %y|%Y %b %d"
    "|%A, %B %-d, %Y|%a, %d %b %Y|%Y-02-30"
).split("|")
CLOCKS = "%H:%M|%-H:%M:%S|%H:%M:%S.%f|%H:%M:%S.%f5|%-I:%M %p|%I:%M:%S%p|%H%M%S|T%H:%M:%S|at %H:%M|%H:%M PM".split("|")
WHOLE = ["%a %b %e %H:%M:%S %Y", "%d/%b/%Y:%H:%M:%S", "%Y-%m-%dT%H:%M:%S", "%Y%m%dT%H%M%S", "%Y-%m-%d 24:00"]
SUFFIXES = "Z UTC +02 -0330 +5:45 +530 EST EDT PST CET CEST BST JST AEDT NST Europe/Berlin Japan GMT+3".split()
#: The clocks of New York, Berlin, Lord Howe Island or São Paulo change in these nights.
CHANGES = "2024-03-10 2024-11-03 2024-03-31 2024-10-27 2024-04-07 2024-10-06 2018-11-04 2018-02-18".split()


def moment(random: Random) -> datetime:
    if random.random() < 0.5:
        return datetime.fromisoformat(random.choice(CHANGES)) + timedelta(minutes=15 * random.randrange(-4, 16))
    return datetime(1975, 1, 1) + timedelta(days=random.uniform(0, 60 * 365))


def timestamp_text(random: Random) -> str:
    date = random.choice(DATES)
    form = random.choice([date, random.choice(WHOLE), *[f"{date} {random.choice(CLOCKS)}"] * 4])
    suffix = random.choice(["", f" {random.choice(SUFFIXES)}"])
    text = moment(random).strftime(form) + suffix
    return random.choice([text, text, text.lower(), text.upper(), f" {text} "])


def time_text(random: Random) -> str:
    return moment(random).strftime(random.choice(CLOCKS)) + random.choice(["", "", " -08", " EST"])
