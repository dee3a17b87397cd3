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

// appUse sums the CPU use of an app's instances, in millionths of a CPU.
type appUse struct{ total, most int64 }

// divisor returns the number by which the app's instances divide their weight.
func (c *cpuShares) divisor(app string) int {
	if divisors := c.divisors.Load(); divisors != nil {
		return max((*divisors)[app], 1)
	}
	return 1
}

// update recomputes the divisors. Instances of one app have equal weights, so those that want a CPU
// get about equal time, however contended it is. total/most therefore counts them, and leaves out
// those that wait.
func (c *cpuShares) update(apps map[string]appUse) {
	var total int64
	for _, use := range apps {
		total += use.total
	}
	divisors := map[string]int{}
	for app, use := range apps {
		if use.total >= max(total/int64(2*len(apps)), minShare) {
			divisors[app] = 1 << (bits.Len64(uint64(use.total/use.most)) - 1) // powers of two change less often
		}
	}
	c.divisors.Store(&divisors)
}

// addCPUUse adds the latest samples of the pool's instances to apps.
func (p *pool) addCPUUse(apps map[string]appUse) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for in := range p.all {
		if rate := in.cpuRate.Load(); rate > 0 {
			use := apps[p.key.App]
			apps[p.key.App] = appUse{total: use.total + rate, most: max(use.most, rate)}
		}
	}
}
