package executor

import (
	"cmp"

	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/plugins"
)

// maxSessions is how many of a version's most recent sessions a node remembers at least.
const maxSessions = 1 << 14

// sessions maps plugins.Call.Session to an instance's id. When recent is full, it replaces older.
type sessions struct{ recent, older map[uint64]string }

// remember records which instance serves a session. Session 0 is none.
func (p *pool) remember(session uint64, in *instance) {
	if session == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	s := &p.sessions
	if s.recent == nil || len(s.recent) >= maxSessions {
		s.older = s.recent
		s.recent = map[uint64]string{}
	}
	s.recent[session] = in.id
}

// pinnedLocked returns the instance that a call asks for, or nil if there is none.
func (p *pool) pinnedLocked(req *plugins.Call) *scale.Instance {
	if req.Instance == "" && req.Session == 0 {
		return nil
	}
	id := cmp.Or(req.Instance, p.sessions.recent[req.Session], p.sessions.older[req.Session])
	for in := range p.instances {
		if in.id == id {
			return &in.Instance
		}
	}
	return nil
}
