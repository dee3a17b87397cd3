package ledger

import (
	"context"
	"encoding/json"
	"net"
	"os"
	"time"
)

// Obey carries out [OpObey], and returns the script that it has followed.
func Obey(ctx context.Context, address string, e Execution) Script {
	script := sign(address, Sign{Execution: e})
	select { // a cancelled handler returns what it was told to
	case <-time.After(script.Hold):
	case <-ctx.Done():
	}
	time.Sleep(script.Linger)
	sign(address, Sign{Execution: e, Script: &script})
	return script
}

// sign exits if the test has gone, because the handler must return nothing that the test has not recorded.
func sign(address string, s Sign) (script Script) {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		os.Exit(1)
	}
	defer conn.Close()
	in, out := json.NewDecoder(conn), json.NewEncoder(conn)
	if out.Encode(s) != nil || in.Decode(&script) != nil {
		os.Exit(1)
	}
	if out.Encode("alive") != nil || in.Decode(new(string)) != nil {
		os.Exit(1)
	}
	return script
}
