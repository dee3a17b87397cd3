package executor

import (
	"github.com/covey-dev/covey/executor/network"
	"github.com/covey-dev/covey/internal/netpolicy"
)

// networkOwner ties the instance's network to its log and to its version's current policy.
func (in *instance) networkOwner() network.Owner {
	return network.Owner{
		App: in.spec.App, Function: in.spec.Function,
		Policy: func() *netpolicy.Policy { return &in.p.spec.Load().Network },
		Log: func(message string) {
			if in.log.into.admit(len(message), 1) {
				in.log.keepTail(message) // it may be why the start fails
				in.log.platform(message)
			}
		},
	}
}

// recheckNetwork closes the connections that the version's policy no longer allows.
func (p *pool) recheckNetwork() {
	var links []*network.Link
	p.mu.Lock()
	for in := range p.all {
		if in.state != StateStarting && in.link != nil {
			links = append(links, in.link)
		}
	}
	p.mu.Unlock()
	for _, link := range links {
		link.Recheck()
	}
}
