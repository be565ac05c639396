module example.com/epaxos-engine

go 1.25

require github.com/tetratelabs/wazero v1.12.0
