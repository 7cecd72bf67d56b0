# Project rules that a linter can check; integration/tidy_test.go checks the rest.
version: "2"

run:
  timeout: 20m # Its first run also compiles all dependencies.

linters:
  default: none
  enable:
    - depguard
    - errorlint
    - exhaustive
    - godot
    - govet
    - ineffassign
    - misspell
    - nolintlint
    - staticcheck
    - unconvert
    - unused
    - usetesting
  settings:
    depguard:
      rules:
        everywhere:
          deny:
            - pkg: log$
              desc: use go.uber.org/zap; our own package log has the name
            - pkg: io/ioutil
              desc: use os or io
            - pkg: math/rand$
              desc: use math/rand/v2, whose generators are seeded explicitly
            - pkg: github.com/pkg/errors
              desc: use errors and fmt.Errorf with %w
            - pkg: github.com/golang/snappy
              desc: use github.com/klauspost/compress/snappy
    exhaustive:
      default-signifies-exhaustive: true # a default case is a decision about all other values
    staticcheck:
      checks:
        - all
        - -QF* # a matter of taste, offered by editors
        - -ST1000 # integration/tidy_test.go checks comments, more strictly
        - -ST1003 # initialisms are Go's, but for those in names of the Kafka protocol
        - -ST1016
        - -ST1020
        - -ST1021
        - -ST1022
    nolintlint:
      require-explanation: true
      require-specific: true
  exclusions:
    generated: strict

formatters:
  enable:
    - gci
    - gofumpt
  settings:
    gci:
      sections:
        - standard
        - default
        - prefix(github.com/chronosdb/chronosdb)
    gofumpt:
      module-path: github.com/chronosdb/chronosdb

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
