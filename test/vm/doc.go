// Package vm tries Covey on the machines that its users rent: Debian with its own kernel, systemd
// and cgroup v2. The tests install the real package, take their commands and configuration from the
// operations guide, and cut the power. Run them with `make test-vm`.
//
// QEMU emulates the guests in software, so they run wherever root can create a tap device, and no
// test depends on their speed. They are in a network namespace that has no route out. The test
// itself is their gateway, and plays the operator's computer. The cluster's test runs alone, and then
// the tests with one guest run side by side, one for each processor.
//
// A power cut kills QEMU. That loses the guest's page cache, so it finds a missing fsync, but it tears no sector.
package vm
