name: Run .ci/run
description: Runs stages of .ci/run as root, and keeps the tracebacks and logs of failures.
inputs:
  stages:
    description: The arguments of .ci/run. Without any, it runs the gate.
    default: ""
runs:
  using: composite
  steps:
    # .ci/run installs its Pythons and SeaweedFS with micromamba.
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: "25"
    - uses: stCarolas/setup-maven@v5
      with:
        maven-version: 3.10.3
    - uses: actions/setup-go@v6
      with:
        go-version: "1.27"
        cache: false
    - uses: actions/setup-node@v6
      with:
        node-version: "26"
    - shell: bash
      env:
        STAGES: ${{ inputs.stages }}
      # sudo resets the PATH, and git refuses a checkout of another user.
      run: |
        sudo git config --system --add safe.directory '*'
        sudo env "PATH=$PATH" "JAVA_HOME=$JAVA_HOME" CI=true .ci/run $STAGES
    - if: failure()
      uses: actions/upload-artifact@v4
      with:
        name: failures-${{ github.job }}-${{ inputs.stages }}
        path: .test-failures
        include-hidden-files: true
        if-no-files-found: ignore
