package wire

import (
	"cmp"
	"strconv"
)

// These methods make each listing's response a client.Page.

// Len returns the number of records.
func (p *StreamRecords) Len() int { return len(p.Items) }

// Cursor returns the next position. Only an empty page shows that the source has no more.
func (p *StreamRecords) Cursor() string {
	if len(p.Items) == 0 {
		return ""
	}
	return strconv.FormatUint(p.Next, 10)
}

// Len returns the number of messages.
func (p *StoredEvents) Len() int { return len(p.Items) }

// Cursor returns the last sequence number, if more messages follow.
func (p *StoredEvents) Cursor() string {
	if !p.More || len(p.Items) == 0 {
		return ""
	}
	return strconv.FormatUint(p.Items[len(p.Items)-1].Seq, 10)
}

// Len returns the number of records.
func (p *AuditRecords) Len() int { return len(p.Items) }

// Cursor returns the last sequence number, if older records follow.
func (p *AuditRecords) Cursor() string {
	if !p.More || len(p.Items) == 0 {
		return ""
	}
	return strconv.FormatUint(p.Items[len(p.Items)-1].Seq, 10)
}

// Len returns the number of items.
func (p *Items) Len() int { return len(p.Items) }

// Cursor returns the key after which more items follow.
func (p *Items) Cursor() string {
	if !p.More || len(p.Items) == 0 {
		return p.Next
	}
	return cmp.Or(p.Next, p.Items[len(p.Items)-1].Key)
}

// Len returns the number of items.
func (p *ExportPage) Len() int { return len(p.Items) }

// Cursor returns Next.
func (p *ExportPage) Cursor() string { return p.Next }

// Len returns the number of executions.
func (p *Executions) Len() int { return len(p.Items) }

// Cursor returns Next.
func (p *Executions) Cursor() string { return p.Next }

// Len returns the number of calls.
func (p *Invocations) Len() int { return len(p.Items) }

// Cursor returns Next.
func (p *Invocations) Cursor() string { return p.Next }

// Len returns the number of schedules.
func (p *Schedules) Len() int { return len(p.Items) }

// Cursor returns Next.
func (p *Schedules) Cursor() string { return p.Next }

// Len returns the number of calls.
func (p *Requests) Len() int { return len(p.Items) }

// Cursor returns Next.
func (p *Requests) Cursor() string { return p.Next }
