apiVersion: v2
name: epaxos
description: A Redis-compatible store with leaderless consensus. See docs/kubernetes.md.
version: 0.8.0
