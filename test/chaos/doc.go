// Package chaos tests the event plane while everything around it fails. Real nodes (the
// built binary, real functions) take in events of every source, and meanwhile nodes are
// killed, stopped and let go on, cut off from each other, given a full disk, and made to
// hand over the leadership of events. Once all is well again and nothing waits any more,
// package history holds what the publishers were told against what the functions got.
//
//	storm_test.go       the storm: its phases, and what is checked at the end
//	sources_test.go     every kind of source, who subscribes to it, how it is published to
//	publisher_test.go   those who publish, and remember
//	collector_test.go   what the functions say, and what they are told to do
//	faults_test.go      what is done to the nodes
//	cluster_test.go     nodes that found and join a cluster
//	machine_test.go     one node: a namespace, a disk of its own, and a daemon
//	network_test.go     what connects the namespaces, or does not
//
// The test binary runs itself again in a network and a mount namespace of its own, so
// that nothing it does to either is seen outside, and nothing is left when it ends.
//
// A storm prints its seed. With the same seed the same faults come in the same order, though
// not at the same moment of the cluster's life. docs/contributing.md has the variables.
package chaos
