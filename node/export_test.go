package node

import (
	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/events/broker"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/node/keys"
)

// EventsLeader returns the last known leader of the events group.
func (n *Node) EventsLeader() string {
	id, _ := n.events.Group().Leader()
	return string(id)
}

// Vault returns the node's access to sealed secrets.
func (n *Node) Vault() *keys.Vault { return n.keys.vault }

// Blobs returns the node's blob store.
func (n *Node) Blobs() *blob.Store { return n.blobs.Store }

// Events returns the node's broker.
func (n *Node) Events() *broker.Broker { return n.events }

// Executor returns the node's executor.
func (n *Node) Executor() *executor.Executor { return n.exec }

// StopLeasing leaves the events to other nodes, which may still forward their calls to this one.
func (n *Node) StopLeasing() { n.dispatch.Drain() }
