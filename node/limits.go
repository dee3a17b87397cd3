package node

import (
	"cmp"
	"context"
	"os"
	"syscall"

	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/node/api/httpserver"
)

// minBodies is the smallest budget in bodies of the maximum size. It lets the smallest
// share hold one such body and its encoded copy.
const minBodies = 16

// inflightMemory returns the size of the budget. The default leaves the daemon as much
// again for connections, its own data and garbage.
func (c *Config) inflightMemory() int64 {
	return cmp.Or(c.InflightMemory, max(budget.Memory(os.DirFS("/"))/4, minBodies*c.MaxBody))
}

// HeapLimit returns the soft memory limit for the Go runtime. Without one, garbage could
// double the memory that a full budget takes.
func (c *Config) HeapLimit() int64 {
	return max(budget.Memory(os.DirFS("/"))/2, 2*c.inflightMemory())
}

// maxConnections returns the limit on client connections. By default they may use as
// much memory as the budget, and three quarters of the file descriptors.
func (c *Config) maxConnections() int {
	most := uint64(c.inflightMemory() / httpserver.ConnMemory)
	var files syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) == nil {
		most = min(most, files.Cur/4*3)
	}
	return cmp.Or(c.MaxConnections, int(most))
}

func (n *Node) openBudget(context.Context) error {
	n.budget = budget.New(n.cfg.inflightMemory())
	return n.budget.Register(n.registry)
}
