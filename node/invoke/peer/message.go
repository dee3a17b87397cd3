package peer

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// callHead is the wire encoding of a call. It omits the fields that only the entry node uses.
type callHead plugins.Call

const (
	callWantsLogs = 1 << iota
	callForced
	callProxied
	callHasUpload
	callHasQueue
	callExclusive
	callPinned
	callBacklog
	callHasInput // the frame's body lists its pieces; see input.go
	callWatched
)

var _ frame.Appender = (*callHead)(nil)

// AppendTo appends the call's header. The body is sent separately.
func (c *callHead) AppendTo(b []byte) []byte {
	var flags uint64
	if c.WantLogs {
		flags |= callWantsLogs
	}
	if c.Force {
		flags |= callForced
	}
	if c.Proxied {
		flags |= callProxied
	}
	if c.Upload != nil {
		flags |= callHasUpload
	}
	if c.Event != nil {
		flags |= callHasQueue
	}
	if c.Event != nil && c.Event.Exclusive {
		flags |= callExclusive
	}
	if c.Watched {
		flags |= callWatched
	}
	if c.Backlog {
		flags |= callBacklog
	}
	if c.Input != nil {
		flags |= callHasInput
	}
	if c.Instance != "" || c.Session != 0 {
		flags |= callPinned
	}
	b = frame.AppendUint(b, flags)
	if c.Upload != nil {
		b = frame.AppendUint(frame.AppendUint(b, c.Upload.ID), uint64(c.Upload.Length+1))
	}
	if c.Event != nil {
		b = frame.AppendString(b, c.Event.Queue)
	}
	if flags&callPinned != 0 {
		b = frame.AppendUint(frame.AppendString(b, c.Instance), c.Session)
	}
	return c.Invoke.AppendTo(b)
}

// parse is the inverse of AppendTo.
func (c *callHead) parse(head []byte) error {
	d := frame.NewDecoder(head)
	flags := d.Uint()
	c.WantLogs = flags&callWantsLogs != 0
	c.Force = flags&callForced != 0
	c.Backlog = flags&callBacklog != 0
	c.Watched = flags&callWatched != 0
	c.Proxied = flags&callProxied != 0
	if flags&callHasUpload != 0 {
		c.Upload = &plugins.Upload{ID: d.Uint(), Length: size(&d) - 1}
	}
	c.Input = nil
	if flags&callHasInput != 0 {
		c.Input = new(plugins.Input)
	}
	c.Event = nil
	if flags&callHasQueue != 0 {
		c.Event = &plugins.Event{Queue: d.String(), Exclusive: flags&callExclusive != 0}
	}
	c.Instance, c.Session = "", 0
	if flags&callPinned != 0 {
		c.Instance = d.String()
		c.Session = d.Uint()
	}
	return c.ParseFrom(&d)
}

const (
	replyCold = 1 << iota
	replyHasLoad
	loadFull
	costSerial
	costTrickle
	loadHeldBack // reserved, because nodes of version 0.3.0 set it
)

// wholeWeight is the encoding of a capacity.Cost.Weight of 1.
const wholeWeight = 1_000_000

// report is the node's metadata in a reply. It is length-prefixed, so it can gain
// fields even though the function's result follows it.
type report struct {
	reply   *plugins.Result // never nil
	result  bool            // the function's Result follows
	details frame.Attributes
}

var _ frame.Appender = (*report)(nil)

// AppendTo appends the reply's header.
func (m *report) AppendTo(b []byte) []byte {
	const room = 3 // bytes of a varint up to 2 MiB; headers are under 64 KiB
	start := len(b)
	b = append(b, make([]byte, room)...)
	b = m.appendFields(b)
	n := uint64(len(b) - start - room)
	b[start] = byte(n) | 0x80
	b[start+1] = byte(n>>7) | 0x80
	b[start+2] = byte(n >> 14)
	if m.result {
		b = m.reply.Result.AppendTo(b)
	}
	return b
}

// appendFields writes the fields in a fixed order, with zeros for a missing load. Add
// new fields at the end.
func (m *report) appendFields(b []byte) []byte {
	r := m.reply
	var flags uint64
	load := r.Load
	if r.Cold {
		flags |= replyCold
	}
	if load == nil {
		load = new(capacity.Load)
	} else {
		flags |= replyHasLoad
	}
	if load.Full {
		flags |= loadFull
	}
	if load.Cost.Trickle {
		flags |= costTrickle
	}
	if load.Cost.Serial {
		flags |= costSerial
	}
	b = frame.AppendUint(b, flags)
	for _, n := range [...]int{load.InFlight, load.Queued, load.Free, load.Instances, load.Starting, load.Busy, load.Concurrency} {
		b = frame.AppendUint(b, uint64(max(n, 0)))
	}
	b = frame.AppendUint(b, uint64(len(r.Steps)))
	for i := range r.Steps {
		b = frame.AppendDuration(frame.AppendString(b, r.Steps[i].Name), r.Steps[i].Took)
	}
	u := &r.Usage
	b = frame.AppendDuration(frame.AppendDuration(frame.AppendDuration(b, u.Billed), u.Init), u.CPU)
	for _, n := range [...]int64{u.MemoryLimit, u.MemoryPeak, u.BytesIn, u.BytesOut} {
		b = frame.AppendUint(b, uint64(max(n, 0)))
	}
	tail := r.LogTail[max(0, len(r.LogTail)-logTailMax):]
	b = append(binary.AppendUvarint(b, uint64(len(tail))), tail...)
	b = frame.AppendString(frame.AppendAttributes(b, m.details), r.Instance)
	for _, n := range [...]int{load.Taken, load.LongLived, int(load.Cost.Weight * wholeWeight)} {
		b = frame.AppendUint(b, uint64(max(n, 0)))
	}
	for _, d := range [...]time.Duration{load.Cost.Call, load.Cost.CPU, load.Cost.Start} {
		b = frame.AppendDuration(b, d)
	}
	return b
}

// logTailMax keeps a reply within the size limit of a frame header.
const logTailMax = 8 << 10

// stepMax bounds the steps that a reader accepts.
const stepMax = 32

// parse is the inverse of AppendTo. The strings of the reply do not share memory
// with head.
func (m *report) parse(head []byte) error {
	n, width := binary.Uvarint(head)
	switch {
	case len(head) == 0:
		return nil // the reply came from the frame session, not the handler
	case width <= 0 || n > uint64(len(head)-width):
		return fmt.Errorf("%w: reply header is truncated", frame.ErrProtocol)
	}
	fields := frame.NewDecoder(head[width : width+int(n)])
	m.parseFields(&fields)
	if err := fields.Err(); err != nil || !m.result {
		return err
	}
	return m.reply.Parse(head[width+int(n):])
}

// parseFields reads what appendFields wrote. Missing trailing fields read as zero.
func (m *report) parseFields(d *frame.Decoder) {
	r := m.reply
	flags := d.Uint()
	r.Cold = flags&replyCold != 0
	load := capacity.Load{
		InFlight: count(d), Queued: count(d), Free: count(d), Instances: count(d), Starting: count(d),
		Busy: count(d), Concurrency: count(d), Full: flags&loadFull != 0,
	}
	if flags&replyHasLoad != 0 {
		r.Load = &load
	}
	steps := min(d.Uint(), stepMax)
	for range steps {
		r.AddStep(d.String(), d.Duration())
	}
	r.Usage = plugins.Usage{
		Billed: d.Duration(), Init: d.Duration(), CPU: d.Duration(),
		MemoryLimit: size(d), MemoryPeak: size(d), BytesIn: size(d), BytesOut: size(d),
	}
	r.LogTail = append(r.LogTail[:0], d.String()...)
	m.details = d.Attributes()
	r.Instance = d.String()
	load.Taken = count(d)
	load.LongLived = min(count(d), load.InFlight)
	load.Cost = capacity.Cost{
		Weight: min(float64(count(d))/wholeWeight, 1), Call: d.Duration(), CPU: d.Duration(), Start: d.Duration(),
		Serial: flags&costSerial != 0, Trickle: flags&costTrickle != 0,
	}
}

// count reads a number and clamps it to 31 bits.
func count(d *frame.Decoder) int { return int(min(d.Uint(), 1<<31-1)) }

// size reads a number and clamps it to an int64.
func size(d *frame.Decoder) int64 { return int64(min(d.Uint(), 1<<63-1)) }
