{{/* GOMEMLIMIT of a peer, in bytes. Without it, the Go heap grows until Kubernetes kills the process. */}}
{{- define "hstream.nats-memory" -}}
{{- $limit := ((.Values.nats.resources | default dict).limits | default dict).memory | default 0 -}}
{{- $limit = ((((((.Values.overlays).nats).container).resources).limits).memory) | default $limit | toString -}}
{{- if .Values.nats.goMemLimit -}}
{{- .Values.nats.goMemLimit -}}
{{- else -}}
{{- if not (regexMatch "^[+]?([0-9]+[.]?[0-9]*|[.][0-9]+)([eE][-+]?[0-9]+|[numkMGTPE]|[KMGTPE]i)?$" $limit) -}}
{{- fail (printf "nats.resources.limits.memory: %s is not a quantity such as 2Gi" $limit) -}}
{{- end -}}
{{- /* The suffix is a power of ten or two: 2Gi, 1.5G, 2000M, 2e9, 2000000000000m. */ -}}
{{- $unit := regexFind "[a-zA-Z]+$" $limit -}}
{{- $units := dict "" 1 "n" 1e-9 "u" 1e-6 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "E" 1e18
    "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 "Ei" 1152921504606846976 -}}
{{- $bytes := mulf (trimSuffix $unit $limit | trimPrefix "+" | float64) (get $units $unit) 0.85 | int64 -}}
{{- if $bytes }}{{ $bytes }}{{ end -}}
{{- end -}}
{{- end }}
