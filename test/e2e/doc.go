// Package e2e tests the built binary, with real `covey start` processes on loopback,
// real functions and kill -9. It contains only tests.
//
// The programs are built once per run (main_test.go). A test creates a cluster
// (cluster_test.go) of nodes (process_test.go) and drives it through the command line
// and node/client. Executions are verified against a ledger that the function writes
// (ledger_test.go), not against the platform's own reports. Nodes use the default
// timeouts, so tests mostly wait for elections and promotions, and many run in
// parallel.
//
// They run only with COVEY_E2E=1; see package testenv for the slower tiers.
// With CI=true, tests that need root fail without it.
package e2e
