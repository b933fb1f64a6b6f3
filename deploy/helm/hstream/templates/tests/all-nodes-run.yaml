# `helm test`: every node serves, and knows of the others.
apiVersion: v1
kind: Pod
{{ include "hstream.overlaid" (list . "jobs" "hstream.test-pod") }}
