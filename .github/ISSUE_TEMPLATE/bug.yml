name: Bug report
description: Report a crash, a hang, a key that doesn't work or a rendering problem
body:
  - type: textarea
    id: what
    attributes:
      label: Steps to reproduce, actual behavior and expected behavior
    validations: { required: true }
  - type: input
    id: versions
    attributes:
      label: Versions
      description: "The output of `skep --version`, your terminal and its size, and whether you use SSH or tmux."
    validations: { required: true }
