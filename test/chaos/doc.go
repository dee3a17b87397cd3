// Package chaos tests the event system under faults. Real nodes accept events from
// every kind of source while the test kills, suspends and partitions them, fills their
// disks, damages their files, moves their clocks and forces leadership transfers. Meanwhile an
// operator drains, deletes and joins nodes, and a disk is destroyed whenever the status allows it.
//
// Once the cluster has recovered and its queues
// are empty, package history compares the acknowledged publishes with the deliveries.
// Start reading at chaos_test.go; the faults are in faults_test.go.
//
// Every cluster here has grown: it has old data, disks of a fixed size, slow links and writers that
// never stop (grown_test.go). recovery_test.go and full_test.go replace, upgrade and restore its nodes.
//
// groups_test.go checks that the counts of groups equal their calls afterwards.
//
// ephemeral_test.go adds rented machines, which come and go during maps and writes.
//
// workerfaults_test.go and alarm_test.go put the state of a Cloudflare Worker through faults.
//
// The test binary re-executes itself in new network and mount namespaces, so it neither
// affects the host nor leaves anything behind.
//
// Each run prints its seed. A seed reproduces the sequence of faults but not their
// exact timing. docs/contributing.md lists the variables.
package chaos
