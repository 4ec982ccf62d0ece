name: Incorrect diagnosis
description: Report a false alarm, a wrong cause, a wrong number or a missed problem
body:
  - type: textarea
    id: said
    attributes:
      label: What skep reported
      description: Paste the text, a screenshot or the output of `skep report`. Remove any sensitive names and values first.
    validations: { required: true }
  - type: textarea
    id: so
    attributes:
      label: Actual state of the cluster
      description: Paste the output of `docker service ls`, `docker service ps NAME --no-trunc` and `docker node ls`.
    validations: { required: true }
  - type: input
    id: versions
    attributes:
      label: Versions
      description: "The output of `skep --version` and `docker node ls --format '{{.EngineVersion}}'`"
    validations: { required: true }
