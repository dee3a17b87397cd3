package state

import (
	"cmp"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// table declares a kind of resource. Its commands, snapshots, restores, key rotation, audit
// records, quotas, the list of apps, deleting an app and the low-disk rule all follow from it.
// The rules for a row by itself are the leader's; see problems.row.
// Only max is required. Its functions receive a nil pointer for a row that does not exist.
type table[T Resource] struct {
	// max returns the limit on the cluster's rows, because every node keeps all of them in memory.
	max func(*clusterpb.Bounds) int64
	// derivedBytes estimates the memory of what nodes build from a row and keep.
	derivedBytes func(T) int
	// key identifies a row. The default is APP/NAME.
	key func(T) string
	// noun names a row in refusals and audit records. The default is KindOf.
	noun func(T) string
	// details lists the fields that audit records show; see description.
	details string

	// admit checks a valid row against the state, and may complete it.
	admit func(tx txn, old, row T) *clusterpb.Refusal
	// index updates other trees after a row was added, replaced or deleted.
	index func(tx txn, old, row T)

	// users lists, as KIND/NAME, what keeps a row from being deleted. remedy tells the user
	// what to do about them, if that is not to change or delete them.
	users  func(*View, T) []string
	remedy string
	// triggers lists what Delete.with_triggers deletes with a row.
	triggers func(*View, T) []*clusterpb.Trigger
	// sharedWith names a second app whose deletion also deletes the row.
	sharedWith func(T) string

	// sealed points to a row's encrypted value, if it has one, and returns the name that opens it.
	sealed func(T) (name string, value *[]byte)
	// withoutKeys clears what a restore without the old keys makes useless. If it is nil, such
	// a restore drops the rows of a table that has sealed values.
	withoutKeys func(T)
	// restored changes a row of a table that has sealed values, for the cluster that restores it.
	restored func(T)

	// maintained means that the cluster writes rows by itself, and must be able to on a full disk.
	maintained bool
	// global means that the rows belong to no app.
	global bool
	// internal means that the audit log omits the rows.
	internal bool
	// history means that the rows record other changes; see checkAccount.
	history bool
}

// anyTable is a table of any kind. Its methods accept only resources of that kind.
type anyTable interface {
	// kind returns a nil pointer to the table's message.
	kind() Resource
	put(txn, Resource, *clusterpb.Put) *clusterpb.Refusal
	delete(txn, Resource, *clusterpb.Delete) *clusterpb.Refusal
	// set stores a row without any check.
	set(txn, Resource)
	describe(before *View, r Resource, deleted bool) description
	belongsTo(Resource, AppName) bool
	isMaintained() bool
	isGlobal() bool
	// stored returns the row with the same key, or a nil pointer.
	stored(*View, Resource) Resource
	restore(tx txn, old *View, withKeys bool)
	sealedValue(Resource) (name string, value *[]byte)
}

func (table[T]) kind() Resource {
	var none T
	return none
}

func (t table[T]) keyOf(row T) []byte {
	if t.key != nil {
		return []byte(t.key(row))
	}
	return []byte(row.GetApp() + "/" + row.GetName())
}

func (t table[T]) nounOf(row T) string {
	if t.noun != nil {
		return clip(t.noun(row))
	}
	return KindOf(row)
}

// label names a row in a refusal, as in "queue shop/orders".
func (t table[T]) label(row T) string {
	return t.nounOf(row) + " " + clip(strings.TrimPrefix(row.GetApp()+"/"+row.GetName(), "/"))
}

// missing returns the refusal for a row that does not exist.
func (t table[T]) missing(row T) *clusterpb.Refusal {
	return refuse(clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND, "no %s; see `covey %s list`", t.label(row), commandGroup(t.nounOf(row)))
}

// put takes ownership of r. A write with an expected revision does not recreate a row that
// was deleted concurrently.
func (t table[T]) put(tx txn, r Resource, op *clusterpb.Put) *clusterpb.Refusal {
	row := r.(T)
	old := lookup[T](tx.View, t.keyOf(row))
	switch {
	case !exists(old) && op.GetExpectedRevision() != 0:
		return t.missing(row)
	case exists(old) && old.GetApp() != row.GetApp():
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_IN_USE,
			"%s %s belongs to app %s; to move it, run `covey %[1]s delete %[2]s` first", t.nounOf(row), row.GetName(), old.GetApp())
	case exists(old) && op.GetCreateOnly():
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_EXISTS, "%s already exists", t.label(row))
	}
	if refusal := t.checkRevision(old, op.GetExpectedRevision()); refusal != nil {
		return refusal
	}
	tx.stamp(old, row)
	if t.admit != nil {
		if refusal := t.admit(tx, old, row); refusal != nil {
			return refusal
		}
	}
	if limit := int(t.max(tx.bounds)); !exists(old) && treeOf[T](tx.View).Len() >= limit {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "the cluster has reached its limit of %d %ss", limit, KindOf(row))
	}
	t.set(tx, row)
	return nil
}

func (t table[T]) stored(v *View, r Resource) Resource { return lookup[T](v, t.keyOf(r.(T))) }

func (t table[T]) isGlobal() bool { return t.global }

func (t table[T]) checkRevision(old T, want uint64) *clusterpb.Refusal {
	if have := revisionOf(old); want != 0 && want != have {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_CONFLICT, "%s is at revision %d, not %d: read it again", t.label(old), have, want)
	}
	return nil
}

// charge adds a row to its app's account, or with a sign of -1 takes it out.
func (t table[T]) charge(tx txn, row T, sign int64) {
	if !exists(row) || t.global {
		return
	}
	bytes := weigh(row.ProtoReflect())
	if t.derivedBytes != nil {
		bytes += int64(t.derivedBytes(row))
	}
	tx.charge(AppName(row.GetApp()), sign*max(bytes, minWeight(t.max)), t.history)
}

func (t table[T]) delete(tx txn, r Resource, op *clusterpb.Delete) *clusterpb.Refusal {
	old := lookup[T](tx.View, t.keyOf(r.(T)))
	// An app's name with a slash could reach into the keys of another app.
	if !exists(old) || r.GetApp() != "" && r.GetApp() != old.GetApp() {
		if op.GetMissingOk() {
			return nil
		}
		return t.missing(r.(T))
	}
	if refusal := t.checkRevision(old, op.GetExpectedRevision()); refusal != nil {
		return refusal
	}
	if op.GetWithTriggers() && t.triggers != nil {
		tx.dropTriggers(t.triggers(tx.View, old))
	} else if t.users != nil {
		if users := t.users(tx.View, old); len(users) > 0 {
			return inUse(t.label(old), users, cmp.Or(t.remedy, "change or delete them first"))
		}
	}
	t.drop(tx, old)
	return nil
}

func inUse(label string, users []string, remedy string) *clusterpb.Refusal {
	return refuse(clusterpb.RefusalCode_REFUSAL_CODE_IN_USE, "%s is used by %.500s; %s", label, strings.Join(users, ", "), remedy)
}

func (t table[T]) set(tx txn, r Resource) {
	key := t.keyOf(r.(T))
	previous, _ := treeOf[T](tx.View).Get(key)
	tree := treeOf[T](tx.View).Insert(key, r)
	tx.setTree(t.kind(), tree)
	old, _ := previous.(T)
	t.charge(tx, old, -1)
	t.charge(tx, r.(T), 1)
	if t.index != nil {
		t.index(tx, old, r.(T))
	}
}

func (t table[T]) drop(tx txn, row T) {
	t.charge(tx, lookup[T](tx.View, t.keyOf(row)), -1)
	tree := treeOf[T](tx.View).Delete(t.keyOf(row))
	tx.setTree(t.kind(), tree)
	if t.index != nil {
		t.index(tx, row, t.kind().(T))
	}
}

// describe returns how the audit log shows a put or a deletion of r.
func (t table[T]) describe(before *View, r Resource, deleted bool) description {
	row := r.(T)
	if t.internal {
		return bookkeeping
	}
	// A domain is deleted by its name alone.
	app := cmp.Or(row.GetApp(), lookup[T](before, t.keyOf(row)).GetApp())
	if deleted {
		return description{"delete", app, t.nounOf(row) + "/" + row.GetName(), "with_triggers"}
	}
	var details strings.Builder
	for path := range strings.FieldsSeq(t.details) {
		fmt.Fprintf(&details, "resource.%s.%s ", KindOf(row), path)
	}
	return description{"put", app, t.nounOf(row) + "/" + row.GetName(), details.String()}
}

func (t table[T]) belongsTo(r Resource, app AppName) bool {
	return !t.global && (r.GetApp() == string(app) || t.sharedWith != nil && t.sharedWith(r.(T)) == string(app))
}

func (t table[T]) isMaintained() bool { return t.maintained }

// restore copies the rows that a new cluster keeps.
func (t table[T]) restore(tx txn, old *View, withKeys bool) {
	for row := range rows[T](old, "") {
		switch {
		case t.sealed == nil:
		case withKeys:
			row = proto.CloneOf(row)
		case t.withoutKeys != nil:
			row = proto.CloneOf(row)
			t.withoutKeys(row)
		default:
			continue
		}
		if t.restored != nil {
			t.restored(row)
		}
		t.set(tx, row)
	}
}

// sealedValue returns a nil value if r has none.
func (t table[T]) sealedValue(r Resource) (name string, value *[]byte) {
	if t.sealed == nil {
		return "", nil
	}
	return t.sealed(r.(T))
}

// stamp sets the fields of a row that record when it was written.
func (tx txn) stamp(old, row Resource) {
	setField(row, "revision", protoreflect.ValueOfUint64(uint64(tx.index)))
	setField(row, "updated_unix_ms", protoreflect.ValueOfInt64(tx.timeMs))
	setField(row, "created_unix_ms", protoreflect.ValueOfInt64(cmp.Or(createdOf(old), tx.timeMs)))
}

// setField sets a field if r's kind has it.
func setField(r Resource, name protoreflect.Name, value protoreflect.Value) {
	if field := r.ProtoReflect().Descriptor().Fields().ByName(name); field != nil {
		r.ProtoReflect().Set(field, value)
	}
}

// exists reports whether r is not a nil pointer.
func exists(r Resource) bool { return r.ProtoReflect().IsValid() }

func revisionOf(r Resource) uint64 {
	if r, ok := r.(interface{ GetRevision() uint64 }); ok {
		return r.GetRevision()
	}
	return 0
}

func createdOf(r Resource) int64 {
	if r, ok := r.(interface{ GetCreatedUnixMs() int64 }); ok {
		return r.GetCreatedUnixMs()
	}
	return 0
}
