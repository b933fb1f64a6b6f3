{{/* Renders a pod, and merges its component's overlay into it: (list $ "nodes" "hstream.node-pod"). */}}
{{- define "hstream.overlaid" -}}
{{- $ := index . 0 -}}
{{- $component := index . 1 -}}
{{- $text := include (index . 2) $ -}}
{{- with get ($.Values.overlays | default dict) $component -}}
{{- $overlay := deepCopy . -}}
{{- $pod := fromYaml $text -}}
{{- range $label, $_ := ($overlay.metadata).labels -}}
{{- if hasKey (include "hstream.selector" (list $ $component) | fromYaml) $label -}}
{{- fail (printf "overlays.%s.metadata.labels: the chart selects its pods by %s. Use another label" $component $label) -}}
{{- end -}}
{{- end -}}
{{- include "hstream.merge" (list (first $pod.spec.containers) ($overlay.container | default dict)) -}}
{{- include "hstream.merge" (list $pod (omit $overlay "container")) -}}
{{- toYaml $pod -}}
{{- else -}}
{{- $text -}}
{{- end -}}
{{- end }}

{{/* Merges the second map into the first, in place. Unlike with `mergeOverwrite`, a list of named items keeps the chart's items. */}}
{{- define "hstream.merge" -}}
{{- $target := index . 0 -}}
{{- $itemKeys := dict "containers" "name" "initContainers" "name" "env" "name" "volumes" "name" "imagePullSecrets" "name"
    "ports" "name" "volumeMounts" "mountPath" -}}
{{- /* Kubernetes accepts only one field of each group. */ -}}
{{- range $group := list (list "value" "valueFrom") (list "exec" "grpc" "httpGet" "sleep" "tcpSocket") -}}
{{- range $field, $new := index $ 1 -}}
{{- if and (has $field $group) (not (kindIs "invalid" $new)) -}}
{{- range without $group $field }}{{ $_ := unset $target . }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- range $field, $new := index . 1 -}}
{{- $old := get $target $field -}}
{{- if and (kindIs "map" $old) (kindIs "map" $new) -}}
{{- include "hstream.merge" (list $old $new) -}}
{{- else if and (hasKey $itemKeys $field) (kindIs "slice" $old) (kindIs "slice" $new) -}}
{{- $key := get $itemKeys $field -}}
{{- $items := $old -}}
{{- range $item := $new -}}
{{- $match := dict -}}
{{- range $old -}}
{{- if eq (get . $key) (get $item $key) }}{{ $match = . }}{{ end -}}
{{- end -}}
{{- /* A volume has only one source. */ -}}
{{- if and (eq $field "volumes") (omit $item "name") -}}
{{- range keys $match }}{{ if not (hasKey $item .) }}{{ $_ := unset $match . }}{{ end }}{{ end -}}
{{- end -}}
{{- if $match }}{{ include "hstream.merge" (list $match $item) }}{{ else }}{{ $items = append $items $item }}{{ end -}}
{{- end -}}
{{- $_ := set $target $field $items -}}
{{- else -}}
{{- $_ := set $target $field $new -}}
{{- end -}}
{{- end -}}
{{- end }}
