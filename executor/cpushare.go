package executor

import (
	"math/bits"
	"sync/atomic"
)

// cpuShares divides the CPUs among apps. The kernel divides them among instances, whose cgroups
// exist before their app is known. So the instances of an app that takes much of the CPU time
// split one instance's weight between them.
type cpuShares struct {
	divisors atomic.Pointer[map[string]int] // by app; 1 if missing
}

// minShare is the CPU use, in millionths of a CPU, below which an app takes nothing from others.
const minShare = 100_000

// cpuUse is the latest sample of an instance, or the sum of an app's.
type cpuUse struct {
	rate     int64 // millionths of a CPU since the previous sample
	runnable uint  // instances that want a CPU
}

// divisor returns the number by which the app's instances divide their weight.
func (c *cpuShares) divisor(app string) int {
	if divisors := c.divisors.Load(); divisors != nil {
		return max((*divisors)[app], 1)
	}
	return 1
}

// update recomputes the divisors. Instances that wait do not count, or the few of them that have
// woken up would stand behind every other process.
func (c *cpuShares) update(apps map[string]cpuUse) {
	var total int64
	for _, use := range apps {
		total += use.rate
	}
	divisors := map[string]int{}
	for app, use := range apps {
		if use.runnable > 0 && use.rate >= max(total/int64(2*len(apps)), minShare) {
			divisors[app] = 1 << (bits.Len(use.runnable) - 1) // powers of two change less often
		}
	}
	c.divisors.Store(&divisors)
}

// addCPUUseLocked adds the latest samples of the pool's instances to apps.
func (p *pool) addCPUUseLocked(apps map[string]cpuUse) {
	for in := range p.instances {
		if in.cpu.rate > 0 {
			use := apps[p.key.App]
			apps[p.key.App] = cpuUse{use.rate + in.cpu.rate, use.runnable + in.cpu.runnable}
		}
	}
}
