// Package node assembles one Covey daemon. It creates or loads the node's identity, and
// starts the cluster, executor, scheduler, peer link and HTTP API. It stops them in an
// order that lets calls finish and leadership move first.
//
// The parts do not import each other. This package connects them with functions and
// small interfaces.
package node
