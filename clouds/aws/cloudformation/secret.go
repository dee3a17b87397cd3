package cloudformation

import (
	"regexp"
	"slices"
	"strings"

	"github.com/covey-dev/covey/internal/arn"
	"github.com/covey-dev/covey/internal/shellword"
)

// AWS has separate names for secrets, SSM's parameters, exports and the parameters of each stack. All of them
// can become secrets of the app, so this file keeps two of them from becoming the same one.

var notInSecretName = regexp.MustCompile(`[^\w./+@-]+`)

// secretName returns a valid name for a secret. The parameter /a/b is the secret a/b.
func secretName(wanted, fallback string) string {
	if name := strings.Trim(notInSecretName.ReplaceAllString(wanted, "-"), "/.-+@"); name != "" {
		return name
	}
	return fallback
}

// origin tells apart the values that secrets stand for.
type origin struct {
	// owner is nil for a value that the whole account shares on AWS. Then store is secret, parameter or export.
	owner       *template
	store, name string
}

// secretClaim is what has a name among the secrets.
type secretClaim struct {
	origin
	at      *node
	derived target
	// chosen means that the name comes from covey.yaml.
	chosen bool
	// account and accountID are those of the hole, if it has them.
	account, accountID string
}

// sameValue reports whether both stand for one value on AWS. A name without an ARN may be in the account of any ARN.
func (c secretClaim) sameValue(other secretClaim) bool {
	sameAccount := c.account == other.account || c.account == "" || other.account == ""
	sameID := c.accountID == other.accountID || c.accountID == "" || other.accountID == ""
	return c.origin == other.origin && sameAccount && sameID
}

// statedAccount returns the account in an ARN, unless it is a wildcard or stands for the stack's own.
func statedAccount(account string) string {
	if !arn.IsAccount(account) || account == arn.Account {
		return ""
	}
	return account
}

// mayShare reports whether the owner has given both the same name on purpose.
func (c secretClaim) mayShare(other secretClaim) bool {
	sameEntry := c.at.tmpl.entry == other.at.tmpl.entry && c.derived == other.derived
	return c.chosen && other.chosen && !sameEntry
}

// claimStored returns the name of a secret or a parameter that a template defines.
func (t *translator) claimStored(r *resource, store string, stated *node) (name string) {
	c := secretClaim{origin: origin{r.template, store, r.id}, at: r.raw, derived: target{"secret", secretName(stated.text(), r.derivedName())}}
	name, c.chosen = r.template.rename(c.derived)
	if name != c.derived.name && stated != nil {
		t.note(Differs, stated, "is named %s in Covey; change any code that has the old name", name)
	}
	r.claim = c
	for _, other := range t.stored {
		sameName := other.claim.store == store && other.name == name
		if t.spend(1) && sameName && !c.mayShare(other.claim) {
			t.refuseCollision(r.raw, other.raw, c.derived)
		}
	}
	t.stored = append(t.stored, r)
	return name
}

// storedAs returns the secret or the parameter of the templates that has a name in Covey or on AWS, or nil.
func (t *translator) storedAs(store, name string) (found *resource) {
	t.spend(len(t.stored))
	for _, r := range t.stored {
		if r.claim.store != store {
			continue
		} else if r.name == name {
			return r
		} else if strings.TrimPrefix(r.properties.child("Name").peek(), "/") == name {
			found = r
		}
	}
	return found
}

// giveSecret lists a secret for a function, and tells the user to set it. With the variable "", the function reads
// it through AWS's APIs. Of h, only secret, owner, store, the account and what are needed.
func (t *translator) giveSecret(f *function, variable string, at *node, h hole) {
	from := origin{h.owner, h.store, strings.TrimLeft(h.secret, "/")}
	var name string
	var c secretClaim
	if r := t.storedAs(from.store, from.name); r != nil {
		name, c = r.name, r.claim
	} else {
		c = secretClaim{origin: from, at: at, derived: target{"secret", secretName(strings.ReplaceAll(h.secret, ":", "/"), "secret")}}
		name, c.chosen = at.tmpl.rename(c.derived)
	}
	c.account = h.account
	c.accountID = h.accountID
	if len(t.secrets[name]) == 0 {
		t.note(Supply, at, "run `covey secret set %s/%s` with %s", t.App, name, h.what)
	}
	for _, other := range t.secrets[name] {
		switch {
		case !t.spend(1) || c.mayShare(other):
		case !c.sameValue(other):
			t.refuseCollision(c.at, other.at, c.derived)
		case c.accountID != other.accountID: // the templates do not say in which account they run
			stating := c
			if c.accountID == "" {
				stating = other
			}
			t.note(Fails, stating.at, "the secret %s stands both for that of the account %s and for the stack's own; if they are the same, "+
				"write ${AWS::AccountId}, and otherwise rename one, or give its stack `names: {%s: NAME}`", name, stating.accountID, c.derived)
		}
	}
	t.secrets[name] = append(t.secrets[name], c)
	if variable == "" && f.env.get(name) != nil { // the entry would set that variable too
		variable = name + "_VALUE"
	}
	f.addSecret(variable, name)
}

// ownSecret describes a secret of a function that the import has added.
func ownSecret(f *function, at *node, variable, what string) hole {
	return hole{secret: f.name + "/" + variable, owner: at.tmpl, what: what}
}

// isParameterPath reports whether the templates have parameters below a name, but none of that name.
func (t *translator) isParameterPath(name string) bool {
	return t.storedAs("parameter", name) == nil && slices.ContainsFunc(t.stored, func(r *resource) bool { return strings.HasPrefix(r.name, name+"/") })
}

// grantSecret lets a function read a secret or a parameter, which the user must then set.
func (t *translator) grantSecret(f *function, g grant) {
	name := strings.Trim(g.name, "/")
	if g.kind == "parameter" && t.isParameterPath(name) {
		return // the parameters below it need their own grant
	}
	at := g.at
	what := "the value of the " + g.kind + " " + name
	if r := t.storedAs(g.kind, name); r != nil {
		at = r.raw
		if value := r.properties.child("Value").peek(); strings.Contains(value, "\n") { // a note has one line
			what = "the lines of its Value"
		} else if value = t.withAddresses(value); value != "" {
			what = "the value " + shellword.Quote(t.describeHoles(value))
			if h, ok := t.soleHole(value); ok {
				what = h.what
			}
		}
	}
	t.giveSecret(f, "", at, hole{secret: name, store: g.kind, accountID: g.accountID, what: what})
}
