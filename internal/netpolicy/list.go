package netpolicy

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// The keywords of a list.
const (
	// Internet allows TCP connections to every public address.
	Internet = "internet"
	// None allows nothing, and must be the only entry.
	None = "none"
)

const maxEntries = 64

// List holds keywords, names, wildcards, addresses and CIDR ranges, as users write them.
// All but keywords may have a port.
type List []string

// Validate returns an error for the first invalid entry.
func (l List) Validate() error {
	if len(l) > maxEntries {
		return fmt.Errorf("has %d entries; the limit is %d", len(l), maxEntries)
	}
	if len(l) > 1 && slices.Contains(l, None) {
		return errors.New("none cannot be combined with other entries")
	}
	for _, text := range l {
		if err := CheckEntry(text); err != nil {
			return err
		}
	}
	return nil
}

// CheckEntry returns an error if text cannot be part of a List.
func CheckEntry(text string) error {
	if _, ok := parse(text); !ok {
		return fmt.Errorf("%.300q must be internet, none, or a destination such as api.example.com, *.example.com, db.internal:5432 or 10.0.8.0/24", text)
	}
	return nil
}

// String formats the list as YAML.
func (l List) String() string {
	texts := slices.Clone(l)
	for i, text := range texts {
		if strings.ContainsAny(text, "*[") || strings.Count(text, ":") > 1 {
			texts[i] = strconv.Quote(text)
		}
	}
	return "[" + strings.Join(texts, ", ") + "]"
}

// has reports whether any entry satisfies match.
func (l List) has(match func(entry) bool) bool {
	return slices.ContainsFunc(l, func(text string) bool {
		e, ok := parse(text)
		return ok && match(e)
	})
}

// entry is a parsed element of a List. The zero value matches nothing.
type entry struct {
	internet bool
	name     string // may start with "*."
	network  netip.Prefix
	port     uint16 // 0 means any
}

func parse(text string) (e entry, ok bool) {
	if text == Internet || text == None {
		return entry{internet: text == Internet}, true
	}
	if host, port, err := net.SplitHostPort(text); err == nil {
		n, err := strconv.ParseUint(port, 10, 16)
		if err != nil || n == 0 || len(port) > len("65535") {
			return e, false
		}
		text = host
		e.port = uint16(n)
	}
	text = strings.TrimSuffix(strings.ToLower(text), ".")
	if text == "localhost" {
		text = "127.0.0.1"
	}
	if ip, err := netip.ParseAddr(text); err == nil {
		e.network = netip.PrefixFrom(canonical(ip), canonical(ip).BitLen())
		return e, ip.Zone() == "" && !ip.Unmap().IsUnspecified()
	}
	if network, err := netip.ParsePrefix(text); err == nil {
		e.network = network.Masked()
		return e, !network.Addr().Is4In6()
	}
	e.name = text
	return e, text != Internet && text != None && ValidName(strings.TrimPrefix(text, "*."))
}

// canonical gives an address one spelling. Both addresses of localhost count as one,
// because programs pick either.
func canonical(ip netip.Addr) netip.Addr {
	if ip == netip.IPv6Loopback() {
		return netip.AddrFrom4([4]byte{127, 0, 0, 1})
	}
	return ip.Unmap().WithZone("")
}

func (e entry) matchesPort(port uint16) bool { return e.port == 0 || e.port == port }

// matchesName reports whether e covers name. A wildcard covers subdomains at any depth.
func (e entry) matchesName(name string) bool {
	if suffix, ok := strings.CutPrefix(e.name, "*"); ok {
		return strings.HasSuffix(name, suffix)
	}
	return name != "" && name == e.name
}

// private reports whether e includes a private destination, whatever the DNS says.
func (e entry) private() bool {
	local := e.name != "" && localName(e.name)
	return local || e.network.IsValid() && !publicRange(e.network)
}

// overlaps reports whether a destination could match both e, which an operator wrote, and
// a function's entry.
func (e entry) overlaps(f entry) bool {
	switch {
	case f.port != 0 && !e.matchesPort(f.port):
		return false
	case e.internet:
		return !f.private()
	case f.name != "": // a name may resolve into any range
		return e.matchesName(f.name) || f.matchesName(e.name) || e.network.IsValid()
	}
	return e.network.Overlaps(f.network)
}
