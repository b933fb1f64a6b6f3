"""Creates certificates with openssl."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import List, Tuple


def self_signed(folder: Path, names: List[str]) -> Tuple[Path, Path]:
    """Writes a key and a certificate for names such as `DNS:example.com`, and returns their paths."""
    key, certificate = folder / "key.pem", folder / "certificate.pem"
    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2"]
        + ["-subj", "/CN=hstream", "-addext", "subjectAltName=" + ",".join(names)]
        + ["-addext", "basicConstraints=critical,CA:FALSE", "-keyout", str(key), "-out", str(certificate)],
        check=True,
        capture_output=True,
    )
    return key, certificate
