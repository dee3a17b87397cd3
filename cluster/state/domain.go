package state

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

const (
	maxDomainName = 253
	// Every node keeps all domains in memory. One with a certificate takes about 5 KiB.
	maxDomains, maxDomainBytes = 5000, 32 << 10
	// Sealed values are ACME accounts, and at most one challenge per domain.
	maxSealedValues, maxSealedBytes = 2 * maxDomains, 16 << 10
)

// CheckDomainName validates a host name in canonical form. It needs two labels and must
// end in one that starts with a letter, which rules out localhost and every spelling of
// an IP address.
func CheckDomainName(name string) error {
	labels := strings.Split(name, ".")
	ok := len(name) <= maxDomainName && len(labels) > 1 && labels[len(labels)-1] >= "a"
	for _, label := range labels {
		ok = ok && isName(label, func(c byte) bool { return c == '-' || c >= 'a' && c <= 'z' || c >= '0' && c <= '9' })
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
	if v.domains.Len() == 0 {
		return nil
	}
	var buf [maxDomainName]byte
	d, _ := v.domains.Get(append(buf[:0], HostName(host)...))
	return d
}

// Domains yields all domains in name order.
func (v *View) Domains() iter.Seq[*clusterpb.Domain] { return all(v.domains, "") }

// SameDomains reports whether no domain changed between two views of one store.
func (v *View) SameDomains(other *View) bool { return other != nil && v.domains == other.domains }

// DomainRoutes returns the names of the routes that match a domain.
func (v *View) DomainRoutes(d *clusterpb.Domain) (names []string) {
	for t := range v.Routes(AppName(d.GetApp())) {
		if slices.Contains(t.GetRoute().GetDomains(), d.GetName()) {
			names = append(names, t.GetName())
		}
	}
	return names
}

// Sealed returns an encrypted value, or nil.
func (v *View) Sealed(name string) []byte {
	s, _ := v.sealed.Get([]byte(name))
	return s.GetValue()
}

// putDomain creates or updates a domain. A domain never moves between apps.
func (tx txn) putDomain(op *clusterpb.PutDomain, res *clusterpb.Result) *clusterpb.Refusal {
	domain, p := op.GetDomain(), new(problems)
	name := domain.GetName()
	p.add(CheckDomainName(name))
	p.add(checkApp(domain.GetApp()))
	p.check(proto.Size(domain) <= maxDomainBytes, "the certificate and its key are larger than %d bytes", maxDomainBytes)
	if err := p.err(); err != nil {
		return invalid("%v", err)
	}
	old := tx.Domain(name)
	if old != nil && old.GetApp() != domain.GetApp() {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_IN_USE, "domain %s belongs to app %s; to move it, run `covey domain delete %[1]s` first", name, old.GetApp())
	}
	if refusal := checkPut("domain "+name, old != nil, old.GetRevision(), op); refusal != nil {
		return refusal
	}
	if old == nil {
		if refusal := tx.checkNewDomain(name); refusal != nil {
			return refusal
		}
		domain.OrderUnixMs = tx.timeMs
	}
	domain.Revision, res.Revision = uint64(tx.index), uint64(tx.index)
	tx.setDomain(domain)
	return nil
}

func (tx txn) checkNewDomain(name string) *clusterpb.Refusal {
	if tx.domains.Len() >= maxDomains {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "the cluster has reached its limit of %d domains", maxDomains)
	}
	for m := range all(tx.members, "") {
		if name == HostName(m.APIAddress) || name == HostName(m.Name) {
			return refuse(clusterpb.RefusalCode_REFUSAL_CODE_IN_USE, "%s is the name of node %s, and a domain would hide its API", name, m.ID)
		}
	}
	return nil
}

func (tx txn) deleteDomain(name string) *clusterpb.Refusal {
	domain := tx.Domain(name)
	if domain == nil {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND, "no domain %q", clip(name))
	}
	if routes := tx.DomainRoutes(domain); len(routes) > 0 {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_IN_USE, "domain %s is used by routes of app %s; change or delete them first: %s",
			domain.GetName(), domain.GetApp(), strings.Join(routes, ", "))
	}
	tx.domains, _, _ = tx.domains.Delete([]byte(domain.GetName()))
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

func (tx txn) setDomain(domain *clusterpb.Domain) {
	tx.domains, _, _ = tx.domains.Insert([]byte(domain.GetName()), domain)
}

// putSealed stores a value, or deletes it if it is empty.
func (tx txn) putSealed(s *clusterpb.Sealed) *clusterpb.Refusal {
	if len(s.GetValue()) == 0 {
		tx.sealed, _, _ = tx.sealed.Delete([]byte(s.GetName()))
		return nil
	}
	tx.sealed, _, _ = tx.sealed.Insert([]byte(s.GetName()), s)
	if tx.sealed.Len() > maxSealedValues || proto.Size(s) > maxSealedBytes {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "the cluster stores at most %d sealed values of %d bytes each", maxSealedValues, maxSealedBytes)
	}
	return nil
}
