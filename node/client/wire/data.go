package wire

import (
	"fmt"
	"strconv"
	"strings"
)

// DataStatus counts the copies of blobs, which hold code, layers, large payloads and objects.
type DataStatus struct {
	Blobs int `json:"blobs"`
	// Copies is how many each blob should have, or 0 with an S3 store.
	Copies int `json:"copies"`
	// UnderReplicated counts the blobs with fewer on the nodes that respond.
	UnderReplicated int `json:"under_replicated"`
	// Transient counts the payloads and results of calls that need one copy fewer.
	Transient int `json:"transient,omitempty"`
	// Repaired counts the copies that the repair in progress has made.
	Repaired int `json:"repaired"`
	// Unavailable and Lost count the blobs with no copy. They are lost if no node is unreachable.
	Unavailable int `json:"unavailable"`
	Lost        int `json:"lost"`
}

// String summarizes the counts for people. It accepts nil.
func (d *DataStatus) String() string {
	if d == nil {
		return "copies are being counted"
	}
	text := []string{fmt.Sprintf("%d blobs", d.Blobs)}
	for _, part := range []struct {
		n    int
		what string
	}{
		{d.Lost, "lost"},
		{d.Unavailable, "unavailable"},
		{d.UnderReplicated, fmt.Sprintf("with fewer than %d copies", d.Copies)},
		{min(d.UnderReplicated, 1) * d.Repaired, "copies made so far"},
	} {
		if part.n > 0 {
			text = append(text, fmt.Sprintf("%d %s", part.n, part.what))
		}
	}
	switch {
	case len(text) > 1 || d.Blobs == 0 || d.Copies == 0:
		return strings.Join(text, ", ")
	case d.Copies == 1:
		return text[0] + ", each with one copy"
	case d.Transient > 0:
		return fmt.Sprintf("%s, each with %d copies, or %d for the %d of calls", text[0], d.Copies, d.Copies-1, d.Transient)
	}
	return fmt.Sprintf("%s, each with %d copies", text[0], d.Copies)
}

// LostData names something whose content no reachable node has.
type LostData struct {
	Kind string `json:"kind" enum:"object,upload,message,dead letter,record,result,code,package list,advisories,AWS SDK"`
	App  string `json:"app,omitempty"`
	// In is the bucket, queue, stream or function, as KIND/NAME.
	In string `json:"in,omitempty"`
	// Name is the object's key, the ID of the message or call, or "version N".
	Name   string `json:"name,omitempty"`
	Digest string `json:"digest"`
	// Remedy is set if discarding cannot remove it.
	Remedy string `json:"remedy,omitempty"`
}

// String returns a phrase such as "object cat.jpg in bucket/photos of app shop".
func (d LostData) String() string {
	text := d.Kind
	if d.Name != "" {
		text += " " + strings.Trim(strconv.Quote(d.Name), `"`) // a key may have control characters
	}
	if d.In != "" {
		text += " in " + d.In
	}
	if d.App != "" {
		text += " of app " + d.App
	}
	return text
}

// LostReport lists data that no reachable node has.
type LostReport struct {
	Items []LostData `json:"items"`
	// More means that the list is cut short.
	More bool `json:"more,omitempty"`
	// Unreachable names the nodes that may still have the data. If there are any, it is
	// unavailable rather than lost.
	Unreachable []string `json:"unreachable,omitempty"`
	// Discarded counts what a discard has removed. Items then lists what it has kept.
	Discarded int `json:"discarded,omitempty"`
}

// Removal is the progress of a node's deletion.
type Removal struct {
	ID   string `json:"id"`
	Name string `json:"name"`
	// Begun means that the node is leaving. Repeat the request with begun=true, so that it fails if
	// the node has been resumed meanwhile.
	Begun bool `json:"begun"`
	// Done means that the node is no longer a member. Until then, repeat the request.
	Done bool `json:"done"`
	// Progress says what the deletion is waiting for.
	Progress string `json:"progress,omitempty"`
	// Warnings say what stops working without the node.
	Warnings []string `json:"warnings,omitempty"`
}
