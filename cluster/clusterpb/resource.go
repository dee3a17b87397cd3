// Package clusterpb holds the messages of the control plane: its commands, its state and its RPCs.
package clusterpb

// GetName returns the receiving app, which names a grant among those of its owner.
func (x *Grant) GetName() string { return x.GetTo() }

// GetApp returns "", because sealed values belong to the cluster.
func (*Sealed) GetApp() string { return "" }

// GetApp returns "", because backups belong to the cluster.
func (*Backups) GetApp() string { return "" }

// GetName returns "", because there is only one row.
func (*Backups) GetName() string { return "" }

// GetApp returns "", because a runtime belongs to the cluster.
func (*Runtime) GetApp() string { return "" }
