package chaos

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/covey-dev/covey/test/covey-bench/grown"
)

// registerLife is how long clients use one key. Short histories keep the check quick.
const registerLife = 45 * time.Second

// access is a read or a write of a value. An absent item has the empty one.
type access struct {
	write bool
	value string
}

// checkLinearizable reads and writes the same item through every node until ctx is done, and then checks the history.
func (c *cluster) checkLinearizable(ctx context.Context) {
	var mu sync.Mutex
	histories := map[string][]porcupine.Operation{}
	var clients sync.WaitGroup
	start := time.Now()
	for id, m := range slices.Repeat(c.nodes, 2) {
		clients.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				key := fmt.Sprint("register-", int(time.Since(start)/registerLife))
				if op, ok := c.access(m, key, fmt.Sprint(id, "-", n), start); ok {
					mu.Lock()
					histories[key] = append(histories[key], op)
					mu.Unlock()
				}
				wait(ctx, rand.N(300*time.Millisecond))
			}
		})
	}
	clients.Wait()
	register := porcupine.Model{
		Init: func() any { return "" },
		Step: func(state, input, _ any) (bool, any) {
			a := input.(access)
			return a.write || a.value == state, a.value
		},
	}
	checked := 0
	for key, history := range histories {
		history = withoutUnseenWrites(history)
		checked += len(history)
		if result := porcupine.CheckOperationsTimeout(register, history, waitTimeout); result != porcupine.Ok {
			c.t.Errorf("the history of %s is %s: %v", key, result, history)
		}
	}
	c.t.Logf("checked %d reads and writes for linearizability", checked)
}

// access reads an item or writes value, by chance. A failed write never returns, and a failed read does not count.
func (c *cluster) access(m *machine, key, value string, start time.Time) (op porcupine.Operation, ok bool) {
	op.Call = int64(time.Since(start))
	if rand.IntN(3) == 0 {
		op.Input = access{write: true, value: value}
		op.Return = math.MaxInt64
		if status, _ := c.item(m, http.MethodPut, grown.Quiet, key, []byte(value)); status == http.StatusOK {
			op.Return = int64(time.Since(start))
		}
		return op, true
	}
	status, body := c.item(m, http.MethodGet, grown.Quiet, key, nil)
	op.Return = int64(time.Since(start))
	if status == http.StatusNotFound {
		op.Input = access{}
		return op, true
	}
	op.Input = access{value: string(body)}
	return op, status == http.StatusOK
}

// withoutUnseenWrites drops the failed writes that no read has seen. They fit at the end of any
// order, but each would double the search.
func withoutUnseenWrites(history []porcupine.Operation) []porcupine.Operation {
	seen := map[string]bool{}
	for _, op := range history {
		if a := op.Input.(access); !a.write {
			seen[a.value] = true
		}
	}
	return slices.DeleteFunc(history, func(op porcupine.Operation) bool {
		return op.Return == math.MaxInt64 && !seen[op.Input.(access).value]
	})
}
