package plugins

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/hashicorp/go-plugin"

	"github.com/covey-dev/covey/plugins/grpcplugin"
)

// SocketDirKey names the environment variable that tells a plugin where to put its
// socket. Its value must be [Process.Dir].
const SocketDirKey = plugin.EnvUnixSocketDir

const versionsKey = "PLUGIN_PROTOCOL_VERSIONS"

// The version and the protocol in frame.Handshake.
const (
	framesVersion                  = 2
	framesProtocol plugin.Protocol = "frames"
)

// handshakeStart matches the start of CORE-VERSION|VERSION|NETWORK|ADDRESS|PROTOCOL|CERTIFICATE.
// It is not anchored, because the function may have printed half a line before.
var handshakeStart = regexp.MustCompile(`\d\|\d+\|(?:unix|tcp|fd)\|`)

// Environment returns the host's half of go-plugin's handshake: the magic cookie and the
// versions on offer. It is fixed because a prewarmed process starts before its Client exists.
func Environment() []string {
	h := grpcplugin.Handshake()
	return []string{
		h.MagicCookieKey + "=" + h.MagicCookieValue,
		fmt.Sprintf("%s=%d,%d", versionsKey, grpcplugin.Version, framesVersion),
	}
}

// ReservedVariable reports whether the handshake needs an environment variable, so that a
// function's configuration must not set it.
func ReservedVariable(name string) bool {
	return name == grpcplugin.Handshake().MagicCookieKey || name == versionsKey || name == SocketDirKey
}

// CookieError returns an error if the output of a process that exited shows that it
// rejected the magic cookie. plugin.Serve reports this in no other way.
func CookieError(output string) error {
	if !strings.Contains(output, "This binary is a plugin") && !strings.Contains(output, "no magic cookie") {
		return nil
	}
	h := grpcplugin.Handshake()
	return handshakeError("the plugin has the wrong magic cookie; use grpcplugin.Handshake(), or set MagicCookieKey to %q and MagicCookieValue to %q",
		h.MagicCookieKey, h.MagicCookieValue)
}

// HandshakeFilter removes go-plugin's handshake from a line of stdout and returns the
// rest. It must not be called again once it has found the handshake.
type HandshakeFilter func(line []byte) (rest []byte, found bool)

func handshakeFilter(found chan<- string) HandshakeFilter {
	return func(line []byte) ([]byte, bool) {
		at := handshakeStart.FindIndex(line)
		if at == nil {
			return line, false
		}
		found <- string(line[at[0]:])
		return line[:at[0]], true
	}
}

// handshake is the line that a plugin prints first. The zero value means that it printed none.
type handshake struct {
	// line is what go-plugin gets. It lacks the certificate, which would make a client
	// without TLS panic.
	line             string
	version          int
	network, address string
	protocol         plugin.Protocol
	certificate      bool
}

func parseHandshake(line string) handshake {
	var fields [6]string
	n := copy(fields[:], strings.Split(strings.TrimSpace(line), "|"))
	version, _ := strconv.Atoi(fields[1]) // go-plugin rejects a malformed one
	return handshake{
		line: strings.Join(fields[:min(n, 5)], "|"), version: version, network: fields[2], address: fields[3],
		protocol: cmp.Or(plugin.Protocol(fields[4]), plugin.ProtocolNetRPC), certificate: fields[5] != "",
	}
}

// check turns go-plugin's verdict on the handshake into an error that tells the author what
// to change. It also checks that version and protocol belong together, which go-plugin does not.
func (h handshake) check(verdict error) error {
	switch {
	case h.line == "":
		return &ExitError{Cause: fmt.Errorf("%w: the process printed no go-plugin handshake", ErrNotStarted)}
	case h.protocol == plugin.ProtocolNetRPC:
		return handshakeError("the plugin speaks net/rpc, but functions must speak gRPC; set GRPCServer in plugin.ServeConfig and serve a grpcplugin.Plugin")
	case h.protocol == plugin.ProtocolGRPC && h.version != grpcplugin.Version:
		return handshakeError("the plugin has protocol version %d, but gRPC plugins need version %d; use grpcplugin.Handshake(), or set ProtocolVersion to %[2]d",
			h.version, grpcplugin.Version)
	case h.protocol == framesProtocol && h.version != framesVersion:
		return handshakeError("the function has protocol version %d, but this node needs version %d; rebuild it with a matching SDK", h.version, framesVersion)
	case h.certificate:
		return handshakeError("the plugin offers a TLS certificate; serve without TLS, since the socket is private")
	case verdict != nil:
		return handshakeError("%.300v", verdict)
	}
	return nil
}

func handshakeError(format string, args ...any) error {
	return &InitError{Type: "BadHandshake", Message: fmt.Sprintf(format, args...)}
}
