#!/usr/bin/env python3
"""Prints a platform's field from bindings-node/npm/platforms.json, if set: platforms.py linux-x64-gnu wheel"""

import json
import sys
from pathlib import Path

PLATFORMS = Path(__file__).resolve().parents[2] / "bindings-node/npm/platforms.json"

if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    print(json.loads(PLATFORMS.read_text()).get(sys.argv[1], {}).get(sys.argv[2], ""))
