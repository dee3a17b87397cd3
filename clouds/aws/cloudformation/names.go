package cloudformation

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"
)

// This file chooses names. A name decides who gets a table's items, a trigger's backlog or a secret's value after the
// next deploy. So it derives only from its own stack and resource, and a collision is refused.

// maxName is the length of Covey's names.
const maxName = 63

// nameOf returns a resource's name in Covey: the one that it states, or else its stack's prefix and its logical ID.
func (t *translator) nameOf(r *resource) string {
	if r.name != "" {
		return r.name
	}
	k := t.kinds[r.typeName]
	r.name = r.raw.broken("the name of %s depends on itself", r.id).value
	stated := r.property(k.nameProperty)
	wanted := stated.text()
	if k.becomes == "secret" || k.becomes == "parameter" {
		r.name = t.claimStored(r, k.becomes, stated)
		return r.name
	}
	name := wanted
	suffix := ""
	if wanted == "" {
		name = r.derivedName()
		if k.becomes == "bucket" {
			name = strings.ToLower(name)
		}
	}
	if r.property("FifoQueue").flag(false) || r.property("FifoTopic").flag(false) {
		name = strings.TrimSuffix(name, ".fifo")
		suffix = ".fifo"
	}
	r.name = t.claim(r.raw, k.becomes, name, suffix)
	if wanted != "" && r.name != wanted {
		t.note(Differs, stated, "is named %s in Covey; change any code that has the old name", r.name)
	}
	return r.name
}

func (r *resource) derivedName() string { return r.template.prefix + r.id }

var notInName = regexp.MustCompile(`[^\w.-]+`)

// claim returns a valid name like the wanted one, or the one that the owner has chosen instead. It refuses
// the import if another thing of the kind has that name.
func (t *translator) claim(at *node, kind, wanted, suffix string) string {
	wanted = notInName.ReplaceAllString(wanted, "-")
	if kind == "function" {
		wanted = strings.ReplaceAll(wanted, ".", "-")
	}
	wanted = strings.Trim(wanted, "-_.")
	if wanted == "" {
		wanted = kind
	}
	derived := wanted + suffix
	if len(derived) > maxName {
		derived = shorten(wanted, "-"+shortHash(wanted)+suffix)
	}
	name, _ := at.tmpl.rename(target{kind, derived})
	key := target{kind, name}.String()
	if other := t.taken[key]; other != nil {
		t.refuseCollision(at, other, target{kind, derived})
	}
	t.taken[key] = at
	return name
}

// shorten returns as much of a name as fits before its end.
func shorten(name, end string) string {
	return strings.TrimRight(name[:min(len(name), maxName-len(end))], "-_.") + end
}

// rename applies the names of the template's stack.
func (tmpl *template) rename(derived target) (name string, chosen bool) {
	if name, chosen = tmpl.entry.Names[derived.String()]; !chosen {
		return derived.name, false
	}
	tmpl.use(nameInput, derived.String())
	return name, true
}

func (t *translator) refuseCollision(at, other *node, derived target) {
	remedy := "rename one of them"
	if at.tmpl.entry != other.tmpl.entry {
		remedy = fmt.Sprintf("in covey.yaml, give the stack of the newer one `names: {%s: NAME}`", derived)
	}
	t.note(Refused, at, "its %s would have the same name as that of %s in the stack %s; %s", derived.kind, other.path(), other.tmpl.stack, remedy)
}

// shortHash tells apart things whose names would be equal, by what they are.
func shortHash(parts ...string) string {
	return fmt.Sprintf("%.4x", sha256.Sum256([]byte(strings.Join(parts, "\x00"))))
}
