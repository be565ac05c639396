apiVersion: v2
name: epaxos
description: A Redis-compatible store with leaderless consensus. See docs/deploy.md.
version: 0.6.0
