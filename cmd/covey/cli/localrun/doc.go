// Package localrun implements `covey run`. It runs one function without a cluster,
// using a node's executor and sandbox in a temporary directory, behind a loopback HTTP
// endpoint.
//
// It deliberately omits cluster features such as aliases, limits, placement and calls
// to other functions. The function's own environment is the same as on a node.
package localrun
