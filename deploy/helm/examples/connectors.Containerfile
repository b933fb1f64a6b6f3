# The server image plus a Python connector. Each connector has its own virtual environment.
#   docker build -f connectors.Containerfile -t registry.example.com/hstream-server:2.0.0-faker .
FROM registry.example.com/hstream-server:2.0.0
USER root
RUN apt-get update -q \
    && apt-get install -q -y --no-install-recommends python3-venv \
    && rm -rf /var/lib/apt/lists/* \
    && python3 -m venv /opt/faker \
    && /opt/faker/bin/pip install --no-cache-dir airbyte-source-faker==7.2.1
USER 10001:10001
