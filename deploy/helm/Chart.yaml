apiVersion: v2
name: conclave
description: A coordination service with locks, elections, pools, queues and etcd's API
type: application
version: 0.7.0
appVersion: 0.7.0
