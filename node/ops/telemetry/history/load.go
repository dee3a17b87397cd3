package history

import (
	"slices"
	"time"
	"unique"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client/wire"
)

// loadEvery is how often the node looks at its instances and its CPUs.
const loadEvery = 5 * time.Second

// Load is what runs on the node at one moment.
type Load struct {
	Functions map[state.FunctionKey]Level
	// CPUBusy and CPUTotal count the machine's ticks. They are zero if unknown.
	CPUBusy, CPUTotal uint64
}

// Level is a function's instances, and their memory.
type Level struct{ Instances, MiB uint32 }

// level is the highest Level of a function in one minute.
type level struct {
	key unique.Handle[state.FunctionKey]
	Level
}

// loadSampler collects the open minute. It is guarded by History.mu.
type loadSampler struct {
	highest map[state.FunctionKey]Level
	// first and last have the ticks at the start of the minute, and at its latest sample.
	first, last Load
}

func (s *loadSampler) add(l Load) {
	if s.highest == nil {
		s.highest = map[state.FunctionKey]Level{}
	}
	for key, now := range l.Functions {
		before := s.highest[key]
		s.highest[key] = Level{max(before.Instances, now.Instances), max(before.MiB, now.MiB)}
	}
	s.last = Load{CPUBusy: l.CPUBusy, CPUTotal: l.CPUTotal}
	if s.first.CPUTotal == 0 {
		s.first = s.last
	}
}

func (s *loadSampler) copyTo(m *minute) {
	for key, highest := range s.highest {
		m.levels = append(m.levels, level{unique.Make(key), highest})
	}
	if s.last.CPUTotal > s.first.CPUTotal && s.last.CPUBusy >= s.first.CPUBusy {
		m.cpuPercent = uint8(min(100*(s.last.CPUBusy-s.first.CPUBusy)/(s.last.CPUTotal-s.first.CPUTotal), 100))
	}
}

func (s *loadSampler) beginMinute() { *s = loadSampler{first: s.last, last: s.last} }

// sampleLoad adds this moment to the open minute.
func (h *History) sampleLoad() {
	l := h.cfg.Load()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.loads.add(l)
}

// loadsOf returns this node's part of [wire.History.Loads], without its name.
func (h *History) loadsOf(minutes []minute, q wire.HistoryQuery) (all []wire.HistoryLoad) {
	for _, m := range minutes {
		if m.start.Before(q.Since) {
			continue
		}
		sum := wire.HistoryLoad{Start: m.start.Truncate(q.Step).UTC()}
		for _, l := range m.levels {
			key := l.key.Value()
			if selects(q, key) && !m.start.Before(h.cfg.Created(key).Truncate(time.Minute)) {
				sum.Instances += int(l.Instances)
				sum.MemoryBytes += int64(l.MiB) << 20
			}
		}
		if q.App+q.Function == "" {
			sum.CPUPercent = float64(m.cpuPercent)
		}
		if sum.Instances == 0 && sum.CPUPercent == 0 {
			continue
		}
		i := slices.IndexFunc(all, func(earlier wire.HistoryLoad) bool { return earlier.Start.Equal(sum.Start) })
		if i < 0 {
			all = append(all, sum)
			continue
		}
		all[i].Instances = max(all[i].Instances, sum.Instances)
		all[i].MemoryBytes = max(all[i].MemoryBytes, sum.MemoryBytes)
		all[i].CPUPercent = max(all[i].CPUPercent, sum.CPUPercent)
	}
	return all
}

func selects(q wire.HistoryQuery, key state.FunctionKey) bool {
	otherApp := q.App != "" && q.App != string(key.App)
	otherFunction := q.Function != "" && q.Function != string(key.Name)
	return !otherApp && !otherFunction
}
