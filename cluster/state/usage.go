package state

import (
	"iter"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

const (
	hour = time.Hour
	day  = 24 * time.Hour
	// keepHours is the retention of hourly usage, long enough to audit a monthly bill.
	keepHours = 35 * day
	// keepDays is the retention of daily usage: a year plus about a month.
	keepDays = 400 * day
	// keepBoots is how many boots of a node may still deliver reports.
	keepBoots = 8
	// maxSpans bounds the usage of all apps to about 20 MiB of memory.
	maxSpans = 50_000

	// OtherFunctions names the usage of an app that is not kept by function.
	OtherFunctions = "(other)"
)

// UsageSpan is one function's usage in one hour or day. It is shared and must not be
// modified.
type UsageSpan struct {
	Start time.Time
	// Length is an hour or, for old usage, a day.
	Length time.Duration
	Usage  *clusterpb.Usage
}

// usageMark is the last report that was counted from one boot of a node.
type usageMark struct {
	node      NodeID
	boot, seq uint64
}

// Usage yields the committed usage that starts in [from, to), oldest first
// within hours and within days. An empty app means all.
func (v *View) Usage(from, to time.Time, app AppName) iter.Seq[*UsageSpan] {
	return func(yield func(*UsageSpan) bool) {
		for s := range all(v.usage, "") {
			outside := s.Start.Before(from) || !s.Start.Before(to)
			otherApp := app != "" && s.Usage.GetApp() != string(app)
			if outside || otherApp {
				continue
			}
			if !yield(s) {
				return
			}
		}
	}
}

// UsageReported returns the last sequence number recorded for a node's boot, or 0. The
// node uses it to find reports that it still has to send.
func (v *View) UsageReported(node NodeID, boot uint64) uint64 {
	m, _ := v.marks.Get(markKey(node, boot))
	if m == nil {
		return 0
	}
	return m.seq
}

// markKey returns a key that sorts a node's boots oldest first.
func markKey(node NodeID, boot uint64) []byte {
	return appendBigEndian(append([]byte(node), '/'), boot)
}

// usageKey returns a key that sorts days before hours, so that a rollup never revisits
// its own output.
func usageKey(s *UsageSpan) []byte {
	kind := byte('h')
	if s.Length == day {
		kind = 'd'
	}
	b := appendBigEndian([]byte{kind}, uint64(millis(s.Start)))
	return appendFunctionKey(b, AppName(s.Usage.GetApp()), FunctionName(s.Usage.GetFunction()))
}

func spanFromPB(p *clusterpb.UsageSpan) *UsageSpan {
	s := &UsageSpan{Start: fromMillis(p.GetStartUnixMs()), Length: hour, Usage: p.GetUsage()}
	if p.GetDay() {
		s.Length = day
	}
	return s
}

func (s *UsageSpan) toPB() *clusterpb.UsageSpan {
	return &clusterpb.UsageSpan{StartUnixMs: millis(s.Start), Day: s.Length == day, Usage: s.Usage}
}

// recordUsage counts each report once. A report from a boot too old to be tracked is
// treated as a duplicate.
func (tx txn) recordUsage(op *clusterpb.RecordUsage, res *clusterpb.Result) *clusterpb.Refusal {
	node := NodeID(op.GetNode())
	if tx.Member(node) == nil {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND, "node %q is not a member", node)
	}
	start := op.GetHourUnixMs()
	if start <= 0 || start%hour.Milliseconds() != 0 {
		return invalid("hour_unix_ms %d is not the start of an hour", start)
	}
	if op.GetSeq() == 0 {
		return invalid("seq must be at least 1")
	}
	// The report is valid. Skip it if it is a duplicate.
	if !tx.markUsage(node, op.GetBoot(), op.GetSeq()) {
		res.Duplicate = true
		return nil
	}
	for _, u := range op.GetUsage() {
		tx.addUsage(&UsageSpan{Start: fromMillis(start), Length: hour, Usage: u})
	}
	tx.ageUsage()
	if limit := int(tx.bounds.GetKeepSpans()); tx.usage.Len() > limit {
		tx.shrinkUsage(limit / 10 * 9) // leaves room, because it visits every span
	}
	return nil
}

// markUsage records a report's sequence number and reports whether it is new.
func (tx txn) markUsage(node NodeID, boot, seq uint64) bool {
	key := markKey(node, boot)
	prefix := string(node) + "/"
	if m, ok := tx.marks.Get(key); ok {
		if seq <= m.seq {
			return false
		}
	} else {
		var boots int
		var oldest *usageMark
		for m := range all(tx.marks, prefix) {
			if oldest == nil {
				oldest = m
			}
			boots++
		}
		// A node that crashes in a loop must not fill the table.
		if boots >= int(tx.bounds.GetKeepBoots()) {
			if boot < oldest.boot {
				return false
			}
			tx.marks = tx.marks.Delete(markKey(node, oldest.boot))
		}
	}
	tx.marks = tx.marks.Insert(key, &usageMark{node: node, boot: boot, seq: seq})
	return true
}

// addUsage adds s to any existing span for the same time and function.
func (tx txn) addUsage(s *UsageSpan) {
	key := usageKey(s)
	if old, ok := tx.usage.Get(key); ok {
		s = &UsageSpan{Start: s.Start, Length: s.Length, Usage: sumUsage(old.Usage, s.Usage)}
	}
	tx.usage = tx.usage.Insert(key, s)
}

// ageUsage rolls old hours up into days and drops old days. It visits only expired
// spans, so it is usually free.
func (tx txn) ageUsage() {
	hours := tx.cutoff(tx.bounds.GetHourlyUsageMs())
	days := tx.cutoff(tx.bounds.GetDailyUsageMs())
	for s := range all(tx.usage, "h") {
		if millis(s.Start) >= hours {
			break
		}
		tx.usage = tx.usage.Delete(usageKey(s))
		tx.addUsage(s.wholeDay())
	}
	for s := range all(tx.usage, "d") {
		if millis(s.Start) >= days {
			break
		}
		tx.usage = tx.usage.Delete(usageKey(s))
	}
}

// shrinkUsage reduces the spans to limit, at the cost of the accounts that have more than an equal
// share. Oldest first, it merges their hours, then their functions, and only then drops spans.
func (tx txn) shrinkUsage(limit int) {
	accounts := map[string]AppName{}
	spans := map[AppName]int{}
	for s := range all(tx.usage, "") {
		app := s.Usage.GetApp()
		if accounts[app] == "" {
			accounts[app] = tx.Account(AppName(app))
		}
		spans[accounts[app]]++
	}
	shrink := func(prefix string, keep func(*UsageSpan)) {
		for s := range all(tx.usage, prefix) {
			account := accounts[s.Usage.GetApp()]
			before := tx.usage.Len()
			if before <= limit {
				return
			}
			if spans[account] > limit/len(spans) {
				current, _ := tx.usage.Get(usageKey(s)) // this pass may have added to it
				tx.usage = tx.usage.Delete(usageKey(s))
				keep(current)
				spans[account] -= before - tx.usage.Len()
			}
		}
	}
	shrink("h", func(s *UsageSpan) { tx.addUsage(s.wholeDay()) })
	shrink("d", func(s *UsageSpan) { tx.addUsage(s.wholeApp()) })
	shrink("d", func(*UsageSpan) {})
}

func (s *UsageSpan) wholeDay() *UsageSpan {
	start := millis(s.Start) - millis(s.Start)%day.Milliseconds()
	return &UsageSpan{Start: fromMillis(start), Length: day, Usage: s.Usage}
}

func (s *UsageSpan) wholeApp() *UsageSpan {
	other := &clusterpb.Usage{App: s.Usage.GetApp(), Function: OtherFunctions}
	return &UsageSpan{Start: s.Start, Length: s.Length, Usage: sumUsage(other, s.Usage)}
}

// sumUsage returns a new message, because older views may share a and b.
func sumUsage(a, b *clusterpb.Usage) *clusterpb.Usage {
	return &clusterpb.Usage{
		App: a.GetApp(), Function: a.GetFunction(),
		Invocations:     a.GetInvocations() + b.GetInvocations(),
		Errors:          a.GetErrors() + b.GetErrors(),
		BilledMs:        a.GetBilledMs() + b.GetBilledMs(),
		MemoryMibMs:     a.GetMemoryMibMs() + b.GetMemoryMibMs(),
		CpuMs:           a.GetCpuMs() + b.GetCpuMs(),
		BytesIn:         a.GetBytesIn() + b.GetBytesIn(),
		BytesOut:        a.GetBytesOut() + b.GetBytesOut(),
		NetworkBytesIn:  a.GetNetworkBytesIn() + b.GetNetworkBytesIn(),
		NetworkBytesOut: a.GetNetworkBytesOut() + b.GetNetworkBytesOut(),
		ColdStarts:      a.GetColdStarts() + b.GetColdStarts(),
		ColdMs:          a.GetColdMs() + b.GetColdMs(),
	}
}
