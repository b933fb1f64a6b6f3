"""Creates certificates with openssl."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Dict, List, Tuple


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


def issued(folder: Path, names: List[str]) -> Dict[str, bytes]:
    """Returns `ca.crt`, and a new `tls.key` and `tls.crt` for servers and clients. The folder keeps its CA."""
    folder.mkdir(exist_ok=True)
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
    authority = f"{request} -subj /CN=authority -keyout ca.key -out ca.crt"
    leaf = f"{request} -subj /CN=hstream -keyout tls.key -out tls.crt -CA ca.crt -CAkey ca.key"
    leaf += f" -addext basicConstraints=critical,CA:FALSE -addext subjectAltName={','.join(names)}"
    for command in [leaf] if (folder / "ca.crt").exists() else [authority, leaf]:
        subprocess.run(command.split(), cwd=folder, check=True, capture_output=True)
    return {name: (folder / name).read_bytes() for name in ("ca.crt", "tls.crt", "tls.key")}
