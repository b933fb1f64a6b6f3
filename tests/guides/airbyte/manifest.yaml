# Takes the place of the manifest that the guide to Airbyte downloads. `prepare.sh` serves its API.
version: 6.0.0
type: DeclarativeSource
check: {type: CheckStream, stream_names: [executions]}
spec:
  type: Spec
  connection_specification:
    type: object
    required: [host, api_key]
    properties:
      host: {type: string}
      api_key: {type: string, airbyte_secret: true}
streams:
  - type: DeclarativeStream
    name: executions
    primary_key: id
    schema_loader:
      type: InlineSchemaLoader
      schema: {type: object, properties: {id: {type: integer}, workflowId: {type: string}, finished: {type: boolean}}}
    retriever:
      type: SimpleRetriever
      requester: {type: HttpRequester, url_base: "{{ config['host'] }}", path: executions.json}
      record_selector:
        type: RecordSelector
        extractor: {type: DpathExtractor, field_path: []}
