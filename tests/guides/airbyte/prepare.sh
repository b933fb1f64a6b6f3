#!/usr/bin/env bash
# Writes the files that the guide to Airbyte downloads, and those of the API that they read, into the current folder.
set -euo pipefail
manifest=$(dirname "$0")/manifest.yaml

cp "$manifest" n8n.yaml
mkdir recurly api
sed 's/{type: DpathExtractor.*/{type: CustomRecordExtractor, class_name: source_declarative_manifest.components.Last}/' \
    "$manifest" >recurly/manifest.yaml
cat >recurly/components.py <<'END'
class Last:
    def extract_records(self, response):
        return response.json()[-1:]
END
cat >api/executions.json <<'END'
[
  {"id": 1, "workflowId": "billing", "finished": true},
  {"id": 2, "workflowId": "billing", "finished": false},
  {"id": 3, "workflowId": "reports", "finished": true}
]
END
