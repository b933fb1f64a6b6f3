"""Prefixes of the commands in the pages that are not run, each with the reason."""

_SUITE = "a suite of `make test` runs it"

LEFT_OUT = {
    "make test": "it runs this",
    "make lint": "it runs by itself",
    "cargo test": _SUITE,
    "npm ci": _SUITE,
    "npm run build": _SUITE,
    "npm test": _SUITE,
    "node npm/": _SUITE,
    "dev/build.sh": _SUITE,
    "bindings-python/": _SUITE,
    "docker ": "the tests have no container runtime",
    "dev/release/version.py": "`dev/release/test.sh` does it in a clone of its own",
}
