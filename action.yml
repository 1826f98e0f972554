name: Mumbai Gossip conformance
description: Tests an implementation of the Mumbai Gossip Protocol and names the requirements that it breaks
branding:
  icon: radio
  color: green

inputs:
  wire:
    description: Command that starts the node, with placeholders, such as `./my-node --id {id} --host {host} --port {port} --seed {seed}`
    default: ""
  adapter:
    description: Command that starts the node's adapter (codec and core over standard input and output); optional
    default: ""
  implementation:
    description: An implementation file (`mumbai-conformance init` writes one), instead of `wire` and `adapter`
    default: ""
  profiles:
    description: Profiles that the node claims, separated by commas; only with `wire` or `adapter`
    default: ""
  cases:
    description: Cases to run, one id or pattern per line; empty for all
    default: ""
  skip:
    description: Cases that are not run, one id or pattern per line
    default: ""
  seed:
    description: Seed of all random numbers
    default: "1"
  reports:
    description: Folder for report.html, report.json, junit.xml, summary.md, badge.svg and the bundles of failed cases
    default: conformance-report
  artifact:
    description: Name of the artifact that holds the reports; empty for none. The jobs of a matrix get a number after it
    default: conformance-report

outputs:
  exit-status:
    description: "0 conformant, 1 a MUST is broken, 2 wrong options, 3 the suite or an adapter failed, 4 inconclusive"
    value: ${{ steps.run.outputs.exit-status }}

runs:
  using: composite
  steps:
    - name: Build the suite
      shell: bash
      run: bash "$GITHUB_ACTION_PATH/.github/action/install.sh"
    - name: Run the suite
      id: run
      shell: bash
      run: bash "$GITHUB_ACTION_PATH/.github/action/run.sh"
      # Inputs reach the script as variables: text of an input never becomes text of a script.
      env:
        WIRE: ${{ inputs.wire }}
        ADAPTER: ${{ inputs.adapter }}
        IMPLEMENTATION: ${{ inputs.implementation }}
        PROFILES: ${{ inputs.profiles }}
        CASES: ${{ inputs.cases }}
        SKIP: ${{ inputs.skip }}
        SEED: ${{ inputs.seed }}
        REPORTS: ${{ inputs.reports }}
    - name: Keep the reports
      if: ${{ always() && inputs.artifact != '' }}
      uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
      with:
        # The artifacts of a run need different names.
        name: ${{ inputs.artifact }}${{ strategy.job-total > 1 && format('-{0}', strategy.job-index) || '' }}
        path: ${{ inputs.reports }}
        if-no-files-found: ignore
