package netpolicy

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// Policy holds the rules for one version of a function. The zero value allows nothing.
type Policy struct {
	// App names the app in errors.
	App string
	// Allow is the function's list, or the default that applies to it.
	Allow List
	// Private and ClusterPrivate list the private destinations that an admin has approved for
	// the app and for all apps. Allow reaches no others, whoever wrote it.
	Private, ClusterPrivate List
	// AppCeiling and ClusterCeiling must also allow a destination, unless they are empty.
	AppCeiling, ClusterCeiling List
}

// Destination is the other end of a connection.
type Destination struct {
	// Addr is the address that the node would dial. It is zero for a name that the node has
	// not resolved.
	Addr netip.Addr
	Port uint16
	UDP  bool
	// Names lists the names that the node resolved to Addr for this instance, latest first.
	Names []string
	// Cluster marks one of the cluster's own ports.
	Cluster bool
}

// guarded reports whether d can be listed only by its exact address and port.
func (d Destination) guarded() bool { return d.Cluster || within(metadata, canonical(d.Addr)) }

// Public reports whether d is part of the internet.
func (d Destination) Public() bool {
	if !d.Addr.IsValid() {
		return slices.ContainsFunc(d.Names, PublicName)
	}
	return Public(d.Addr) && !d.Cluster
}

// String returns the narrowest entry that allows d.
func (d Destination) String() string {
	host := canonical(d.Addr).String()
	if len(d.Names) > 0 && !d.guarded() {
		host = d.Names[0]
	}
	if d.Port == 0 {
		return host
	}
	return net.JoinHostPort(host, strconv.Itoa(int(d.Port)))
}

func (d Destination) matches(e entry) bool {
	switch {
	case e.internet:
		return d.Public()
	case !e.matchesPort(d.Port), d.guarded() && (e.port == 0 || !e.network.IsSingleIP()):
		return false
	case e.name != "":
		// The owner of a public name can point it at any address, so listing
		// api.example.com must not open the private network.
		intended := d.Public() || e.port != 0 || localName(e.name)
		return slices.ContainsFunc(d.Names, e.matchesName) && intended
	}
	return e.network.Contains(canonical(d.Addr))
}

// Restricted reports whether p differs from plain access to the internet.
func (p *Policy) Restricted() bool {
	return !slices.Equal(p.Allow, List{Internet}) || len(p.AppCeiling)+len(p.ClusterCeiling) > 0
}

// Check returns nil if p allows d. Otherwise the error says what to change.
func (p *Policy) Check(d Destination) error {
	if ip := d.Addr.Unmap(); ip.IsUnspecified() || ip.IsMulticast() {
		return errors.New("it is not the address of a host")
	}
	if err := p.checkCeilings(d.matches); err != nil {
		return err
	}
	if !p.Allow.has(func(e entry) bool { return d.matches(e) && (!e.internet || !d.UDP) }) {
		return p.unlisted(d)
	}
	if !d.Public() && !p.approves(d.matches) {
		return p.needsApproval(d.String())
	}
	return nil
}

// Entry returns the first entry of Allow that lets a function reach d, or "" if p refuses d.
func (p *Policy) Entry(d Destination) string {
	if p.Check(d) != nil {
		return ""
	}
	for _, text := range p.Allow {
		if e, ok := parse(text); ok && !e.internet && d.matches(e) {
			return text
		}
	}
	return Internet
}

// Lists reports whether Allow has an entry for a name. The entry "internet" does not count.
func (p *Policy) Lists(name string) bool {
	return p.Allow.has(func(e entry) bool { return e.matchesName(name) })
}

// CheckLookup returns nil if the node may look up a name. A query carries data to the
// owner of the name, so it needs permission like a connection. A listed name includes its
// service records, such as _mongodb._tcp.NAME.
func (p *Policy) CheckLookup(name string) error {
	host := name
	for strings.HasPrefix(host, "_") {
		_, host, _ = strings.Cut(host, ".")
	}
	match := func(e entry) bool { return e.internet || e.matchesName(name) || e.matchesName(host) }
	if err := p.checkCeilings(match); err != nil || p.Allow.has(match) {
		return err
	}
	return p.unlisted(Destination{Names: []string{cmp.Or(host, name)}})
}

// CheckDeploy returns an error if an entry of Allow could never be used.
func (p *Policy) CheckDeploy() error {
	for _, text := range p.Allow {
		f, _ := parse(text)
		overlaps := func(e entry) bool { return text == None || e.overlaps(f) }
		err := p.checkCeilings(overlaps)
		if err == nil && f.name != "" {
			err = p.checkCeilings(func(e entry) bool { return e.internet || e.name != "" && e.overlaps(f) }) // see CheckLookup
		}
		if err == nil && f.private() && !p.approves(overlaps) {
			err = p.needsApproval(text)
		}
		if err != nil {
			return fmt.Errorf("network entry %s: %w", text, err)
		}
	}
	return nil
}

func (p *Policy) checkCeilings(match func(entry) bool) error {
	const format = "it is outside the %s's ceiling %v; an admin can change that with `covey %s --max-network`"
	switch {
	case len(p.ClusterCeiling) > 0 && !p.ClusterCeiling.has(match):
		return fmt.Errorf(format, "cluster", p.ClusterCeiling, "cluster network")
	case len(p.AppCeiling) > 0 && !p.AppCeiling.has(match):
		return fmt.Errorf(format, "app", p.AppCeiling, "app limits APP")
	}
	return nil
}

func (p *Policy) unlisted(d Destination) error {
	why := "it is not listed"
	switch {
	case d.Cluster:
		why = "it is one of the cluster's own ports"
	case d.guarded():
		why = "it is a link-local or cloud metadata address"
	case d.Addr.IsLoopback():
		why = "nothing in the instance listens there, and the node's port is not listed"
	case d.Addr.IsValid() && !d.Public():
		why = d.Addr.String() + " is a private address"
	case d.UDP:
		why = "UDP works only to listed destinations"
	}
	list := slices.DeleteFunc(slices.Clone(p.Allow), func(text string) bool { return text == None })
	return fmt.Errorf("%s; to allow it, put this line in covey.yaml: network: %v", why, append(list, d.String()))
}

func (p *Policy) approves(match func(entry) bool) bool {
	return p.Private.has(match) || p.ClusterPrivate.has(match)
}

// needsApproval repeats the app's approvals in its advice, because the flag replaces them.
func (p *Policy) needsApproval(text string) error {
	list := slices.DeleteFunc(slices.Clone(p.Private), func(text string) bool { return text == None })
	flag := strings.Join(append(list, text), ",")
	if strings.ContainsAny(flag, "*[") {
		flag = "'" + flag + "'"
	}
	return fmt.Errorf("it is private, wholly or in part, so an admin must approve it: `covey app limits %s --private-network %s`", cmp.Or(p.App, "APP"), flag)
}
