package connector

import (
	"errors"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// Deliveries cross between the processes as a flat list of varints and length-prefixed strings.
// Protobuf's seven allocations for each would take as long as all the rest of a Kafka event.
// The list has no room for a queue, a blob or a fencing token, which a process must not choose.

// taskObjects is the number of objects in a parts.
const taskObjects = 4

// parts holds a task and all that it points to, so that a batch takes one allocation.
type parts struct {
	task     events.Task
	delivery eventspb.Delivery
	lease    eventspb.Lease
	message  eventspb.Message
	kafka    eventspb.KafkaRecord
}

// encodeTasks puts the tasks in e.
func encodeTasks(e *envelope, tasks []*events.Task) {
	size := 0
	for _, t := range tasks {
		size += len(t.GetMessage().GetBody()) + 80
	}
	b := make([]byte, 0, size)
	numbers := func(all ...uint64) {
		for _, n := range all {
			b = protowire.AppendVarint(b, n)
		}
	}
	texts := func(all ...string) {
		for _, text := range all {
			b = protowire.AppendString(b, text)
		}
	}
	flag := protowire.EncodeBool
	numbers(uint64(len(tasks)))
	for _, t := range tasks {
		l := t.GetLease()
		m := t.GetMessage()
		k := t.GetMessage().GetKafka()
		numbers(l.GetSeq(), uint64(l.GetAttempt()), flag(l.GetExclusive()), uint64(t.GetLeaseMs()), uint64(t.GetAgeMs()), uint64(m.GetTimeUnixMs()), flag(m.GetTombstone()))
		texts(l.GetToken(), t.GetLastReason(), t.GetFailedOn(), m.GetId(), m.GetKey(), m.GetContentType())
		b = protowire.AppendBytes(b, m.GetBody())
		numbers(uint64(len(m.GetAttributes())))
		for name, value := range m.GetAttributes() {
			texts(name, value)
		}
		numbers(flag(k != nil))
		if k != nil {
			numbers(uint64(k.GetPartition()), uint64(k.GetOffset()), flag(k.GetLogAppendTime()), flag(k.GetKey() != nil))
			b = protowire.AppendBytes(protowire.AppendBytes(b, k.GetKey()), k.GetEnvelope())
			numbers(uint64(len(k.GetHeaders())))
			for _, h := range k.GetHeaders() {
				texts(h.GetName())
				numbers(flag(h.GetValue() != nil))
				b = protowire.AppendBytes(b, h.GetValue())
			}
		}
		e.Objects += uint32(taskObjects + len(m.GetAttributes()) + len(k.GetHeaders()))
	}
	e.Tasks = b
}

// decodeTasks returns the tasks in e as work of the feed f. It allocates only the objects that e announces.
func decodeTasks(e *envelope, f *Feed) (*events.Work, error) {
	d := &decoder{rest: e.GetTasks(), objects: uint64(e.GetObjects())}
	all := make([]parts, d.count(taskObjects))
	w := &events.Work{Queue: f.StoredName(), Tasks: make([]*events.Task, len(all))}
	for i := range all {
		t := &all[i].delivery
		l := &all[i].lease
		m := &all[i].message
		k := &all[i].kafka
		w.Tasks[i] = &all[i].task
		w.Tasks[i].Delivery = t
		t.Lease = l
		t.Message = m
		l.Queue = f.StoredName()
		l.Seq = d.number()
		l.Attempt = max(uint32(d.number()), 1)
		l.Exclusive = d.flag()
		t.LeaseMs = int64(d.number())
		t.AgeMs = int64(d.number())
		m.TimeUnixMs = int64(d.number())
		m.Tombstone = d.flag()
		l.Token = d.text()
		t.LastReason = d.text()
		t.FailedOn = d.text()
		m.Id = d.text()
		m.Key = d.text()
		m.ContentType = d.text()
		m.Body = d.bytes()
		if n := d.count(1); n > 0 {
			for m.Attributes = make(map[string]string, n); n > 0; n-- {
				name := d.text()
				m.Attributes[name] = d.text()
			}
			disarm(f, m)
		}
		if d.flag() {
			m.Kafka = k
			k.Partition = int32(d.number())
			k.Offset = int64(d.number())
			k.LogAppendTime = d.flag()
			k.Key = d.nullable()
			k.Envelope = d.bytes()
			for range d.count(1) {
				k.Headers = append(k.Headers, &eventspb.KafkaHeader{Name: d.text(), Value: d.nullable()})
			}
		}
	}
	return w, d.err
}

// decoder reads zeros after its first error.
type decoder struct {
	rest    []byte
	objects uint64 // that it may still allocate
	err     error
}

func (d *decoder) advance(n int) {
	if n >= 0 {
		d.rest = d.rest[n:]
		return
	}
	d.rest = nil
	if d.err == nil {
		d.err = protowire.ParseError(n)
	}
}

func (d *decoder) number() uint64 {
	v, n := protowire.ConsumeVarint(d.rest)
	d.advance(n)
	return v
}

func (d *decoder) flag() bool { return d.number() != 0 }

func (d *decoder) bytes() []byte {
	v, n := protowire.ConsumeBytes(d.rest)
	d.advance(n)
	if len(v) == 0 {
		return nil
	}
	return v[:len(v):len(v)]
}

// nullable tells an empty value from none.
func (d *decoder) nullable() []byte {
	if present, v := d.flag(), d.bytes(); !present || v != nil {
		return v
	}
	return []byte{}
}

func (d *decoder) text() string { return strings.ToValidUTF8(string(d.bytes()), "?") }

// count reads the length of a list whose elements have that many objects.
func (d *decoder) count(each uint64) uint64 {
	n := d.number()
	if n > d.objects/each {
		d.rest = nil
		d.err = errors.New("it has more objects than it announced")
		return 0
	}
	d.objects -= n * each
	return n
}
