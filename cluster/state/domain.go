package state

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

const maxDomainName, maxDomains = 253, 5000

// domainTable is keyed by name alone, so a domain has one app. One with a certificate takes about 5 KiB.
func domainTable() table[*clusterpb.Domain] {
	return table[*clusterpb.Domain]{
		max:     (*clusterpb.Bounds).GetDomains,
		key:     func(d *clusterpb.Domain) string { return HostName(d.GetName()) },
		details: "manual certificate.issuer failures",
		admit:   txn.admitDomain,
		users: func(v *View, d *clusterpb.Domain) (users []string) {
			for _, name := range v.DomainRoutes(d) {
				users = append(users, "route/"+name)
			}
			return users
		},
		sealed: func(d *clusterpb.Domain) (string, *[]byte) {
			if d.GetCertificate() == nil {
				return "", nil
			}
			return SealedCertificate + d.GetName(), &d.Certificate.SealedKey
		},
		withoutKeys: func(d *clusterpb.Domain) {
			d.Certificate = nil
			d.OrderUnixMs = 0
			d.Failures = 0
			d.LastError = ""
		},
		maintained: true, // by the ACME client
	}
}

// CheckDomainName validates a host name in canonical form. It needs two labels and must
// end in one that starts with a letter, which rules out localhost and every spelling of
// an IP address.
func CheckDomainName(name string) error {
	labels := strings.Split(name, ".")
	ok := len(name) <= maxDomainName && len(labels) > 1 && labels[len(labels)-1] >= "a"
	for _, label := range labels {
		ok = ok && isName(label, func(c byte) bool { return c == '-' || isLower(c) || isDigit(c) })
	}
	if !ok || name != strings.ToLower(name) {
		return fmt.Errorf("%q is not a host name such as shop.example.com: use lowercase ASCII, and no IP address, port or wildcard", clip(name))
	}
	return nil
}

// HostName returns the canonical name in a Host header or a HOST:PORT address. For an
// IPv6 address, the result is not a valid name.
func HostName(host string) string {
	host, _, _ = strings.Cut(host, ":")
	return strings.ToLower(strings.TrimRight(host, "."))
}

// Domain returns the domain that a Host header or TLS server name refers to, or nil.
func (v *View) Domain(host string) *clusterpb.Domain {
	if treeOf[*clusterpb.Domain](v).Len() == 0 {
		return nil
	}
	var buf [2 * keyBuffer]byte
	return lookup[*clusterpb.Domain](v, append(buf[:0], HostName(host)...))
}

// Domains yields all domains in name order.
func (v *View) Domains() iter.Seq[*clusterpb.Domain] { return rows[*clusterpb.Domain](v, "") }

// SameDomains reports whether no domain changed between two views of one store.
func (v *View) SameDomains(other *View) bool { return sameRows[*clusterpb.Domain](v, other) }

// DomainRoutes returns the names of the routes that match a domain.
func (v *View) DomainRoutes(d *clusterpb.Domain) (names []string) {
	for t := range v.Routes(AppName(d.GetApp())) {
		if slices.Contains(t.GetRoute().GetDomains(), d.GetName()) {
			names = append(names, t.GetName())
		}
	}
	return names
}

func (tx txn) admitDomain(old, d *clusterpb.Domain) *clusterpb.Refusal {
	if old != nil {
		return nil
	}
	for m := range all(tx.members, "") {
		if name := d.GetName(); name == HostName(m.APIAddress) || name == HostName(m.Name) {
			return refuse(clusterpb.RefusalCode_REFUSAL_CODE_IN_USE, "%s is the name of node %s, and a domain would hide its API", name, m.ID)
		}
	}
	d.OrderUnixMs = tx.timeMs
	return nil
}

// checkDomains checks that a route matches only the domains of its app. The refusal does
// not reveal whether another app has the domain.
func (tx txn) checkDomains(t *clusterpb.Trigger) *clusterpb.Refusal {
	for _, name := range t.GetRoute().GetDomains() {
		if tx.Domain(name).GetApp() != t.GetApp() {
			return refuse(clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND,
				"app %s has no domain %s; ask an admin to run `covey domain create %[2]s --app %[1]s`", t.GetApp(), name)
		}
	}
	return nil
}
