package state

import "github.com/covey-dev/covey/cluster/clusterpb"

// Estimate returns a function's estimate, or nil. The caller must not modify it. It does not allocate.
func (v *View) Estimate(key FunctionKey) *clusterpb.Estimate {
	var buf [keyBuffer]byte
	e, _ := v.estimates.Get(appendFunctionKey(buf[:0], key.App, key.Name))
	return e
}

// WarmShare returns a node's part of an estimate, or nil. e may be nil.
func WarmShare(e *clusterpb.Estimate, node NodeID) *clusterpb.WarmShare {
	for _, share := range e.GetShares() {
		if NodeID(share.GetNode()) == node {
			return share
		}
	}
	return nil
}

// WarmWeight returns the part of a function's prewarmed instances that belongs to a version, up to 1.
func (f *Function) WarmWeight(e *clusterpb.Estimate, n VersionNumber) float64 {
	live := f.Alias(Live)
	called := VersionNumber(e.GetVersion())
	switch {
	case live == nil:
	case called != 0 && f.Aliased(called):
		if n == called {
			return 1
		}
	case n == live.Version:
		return 1 - live.OtherWeight
	case n == live.Other:
		return live.OtherWeight
	}
	return 0
}

// putEstimate stores an estimate, unless its function has been deleted. Nodes apply their own limits
// to its shares, so those need no check.
func (tx txn) putEstimate(e *clusterpb.Estimate) {
	key := FunctionKey{App: AppName(e.GetApp()), Name: FunctionName(e.GetFunction())}
	if tx.StoredFunction(key) != nil {
		tx.estimates = tx.estimates.Insert(functionKey(key), e)
	}
}
