package main

import (
	"context"
	"encoding/json"
	"net"
	"os"
	"strconv"
	"time"

	"github.com/covey-dev/covey/test/e2e/ledger"
)

func obey(ctx context.Context, address string, e ledger.Execution) (int, error) {
	script := sign(address, ledger.Sign{Execution: e})
	_ = wait(ctx, script.Hold) // a cancelled handler returns what it was told to
	time.Sleep(script.Linger)
	sign(address, ledger.Sign{Execution: e, Script: &script})
	if script.Fail {
		return 0, failure(strconv.Itoa(script.Run), script.Final)
	}
	return script.Run, nil
}

// sign exits if the test has gone, because the handler must return nothing that the test has not recorded.
func sign(address string, s ledger.Sign) (script ledger.Script) {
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
