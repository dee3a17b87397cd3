// Package connectorpb has the messages between a node and the process of a connection.
package connectorpb

import "time"

// Age returns how long ago the row was inserted.
func (r *Row) Age() time.Duration { return max(time.Duration(r.GetAgeMs())*time.Millisecond, 0) }
