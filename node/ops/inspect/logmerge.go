package inspect

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"sort"
	"sync"

	"github.com/covey-dev/covey/node/client/wire"
)

// logSource passes lines to add, oldest first, until it has no more or add returns false.
type logSource = func(ctx context.Context, add func(wire.LogLine) bool)

// combine reads all sources at once. It yields their lines by time or, with asTheyCome, without waiting for any source.
func combine(ctx context.Context, sources []logSource, asTheyCome bool) iter.Seq[wire.LogLine] {
	return func(yield func(wire.LogLine) bool) {
		var readers sync.WaitGroup
		defer readers.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		if len(sources) == 1 && !asTheyCome { // there is nothing to merge
			sources[0](ctx, func(line wire.LogLine) bool {
				if ctx.Err() == nil && !yield(line) {
					cancel()
				}
				return ctx.Err() == nil
			})
			return
		}
		groups := [][]logSource{sources}
		if !asTheyCome {
			groups = nil
			for _, source := range sources {
				groups = append(groups, []logSource{source})
			}
		}
		var inputs []<-chan wire.LogLine
		for _, group := range groups {
			lines := make(chan wire.LogLine, 32) // saves most switches between the goroutines
			readers.Go(func() { readAll(ctx, group, lines) })
			inputs = append(inputs, lines)
		}
		mergeByTime(inputs, yield)
	}
}

// readAll sends the lines of all sources to one channel, and closes it.
func readAll(ctx context.Context, sources []logSource, lines chan<- wire.LogLine) {
	defer close(lines)
	add := func(line wire.LogLine) bool {
		select {
		case lines <- line:
			return true
		case <-ctx.Done():
			return false
		}
	}
	var readers sync.WaitGroup
	for _, source := range sources {
		readers.Go(func() { source(ctx, add) })
	}
	readers.Wait()
}

// mergeByTime yields the oldest of the inputs' next lines, until all are closed.
func mergeByTime(inputs []<-chan wire.LogLine, yield func(wire.LogLine) bool) {
	type head struct {
		line wire.LogLine
		rest <-chan wire.LogLine
	}
	var heads []*head // the oldest last, and of equal ones that which has waited longest
	advance := func(h *head) {
		var more bool
		if h.line, more = <-h.rest; more {
			at := sort.Search(len(heads), func(i int) bool { return !heads[i].line.Time.After(h.line.Time) })
			heads = slices.Insert(heads, at, h)
		}
	}
	for _, input := range inputs {
		advance(&head{rest: input})
	}
	for len(heads) > 0 {
		oldest := heads[len(heads)-1]
		heads = heads[:len(heads)-1]
		if !yield(oldest.line) {
			return
		}
		advance(oldest)
	}
}

// lastLines yields the last count lines. If they exceed maxTailBytes, it yields fewer, after a warning.
func lastLines(lines iter.Seq[wire.LogLine], count int) iter.Seq[wire.LogLine] {
	const overhead = 256
	return func(yield func(wire.LogLine) bool) {
		var kept []wire.LogLine
		bytes := 0
		seen := 0
		for line := range lines {
			seen++
			kept = append(kept, line)
			bytes += overhead + len(line.Text)
			for len(kept) > count || bytes > maxTailBytes {
				bytes -= overhead + len(kept[0].Text)
				kept = kept[1:]
			}
		}
		if len(kept) < min(seen, count) {
			text := fmt.Sprintf("only the last %d lines fit into a tail; select more with --since", len(kept))
			if !yield(warning(wire.LogQuery{App: kept[0].App, Function: kept[0].Function}, kept[0].Time, text)) {
				return
			}
		}
		for _, line := range kept {
			if !yield(line) {
				return
			}
		}
	}
}
