# Airbyte's manifest sources, one of them with components. docs/guides/connectors/airbyte.md downloads their files.
# Put the runner and the files into the server image, so that all nodes have the same versions:
#
#   FROM registry.example.com/hstream-server:2.0.0
#   USER root
#   RUN apt-get update -q && apt-get install -q -y --no-install-recommends python3-venv \
#       && python3 -m venv /opt/cdk && /opt/cdk/bin/pip install --no-cache-dir airbyte-cdk==7.39.1
#   COPY n8n.yaml /opt/manifests/
#   COPY recurly /opt/manifests/recurly
#   USER 10001:10001
image:
  repository: registry.example.com/hstream-server
  tag: 2.0.0-manifests
connectors:
  sources:
    n8n: /opt/cdk/bin/source-declarative-manifest {} --manifest-path /opt/manifests/n8n.yaml
    recurly:
      command: >-
        /opt/cdk/bin/source-declarative-manifest {}
        --manifest-path /opt/manifests/recurly/manifest.yaml --components-path /opt/manifests/recurly/components.py
      environment:
        AIRBYTE_ENABLE_UNSAFE_CODE: "true"
      memory: 512MiB
