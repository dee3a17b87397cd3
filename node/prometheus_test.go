package node_test

import (
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

const monitoringDir = "../docs/monitoring"

func TestIntegrationAlertRulesPassTheirTests(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	promtool := testenv.Program(t, "promtool")
	if out, err := exec.Command(promtool, "test", "rules", monitoringDir+"/alerts_test.yml").CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	tests := monitoringFile(t, "alerts_test.yml")
	for _, m := range regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(monitoringFile(t, "alerts.yml"), -1) {
		if !strings.Contains(tests, "alertname: "+m[1]+"\n") {
			t.Errorf("%s has no test", m[1])
		}
	}
}

func TestIntegrationPrometheusHasDataForTheDashboardAndAlerts(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	program := testenv.Program(t, "prometheus")
	c := nodetest.Start(t, 2)
	cl := c.Client()
	defer cl.Close()
	deploy(t, c, "echo", "echo", wire.FunctionSpec{})
	consume(t, cl, "orders", "echo")
	address := startPrometheus(t, program, c)

	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	if err := json.Unmarshal([]byte(monitoringFile(t, "dashboard.json")), &dashboard); err != nil || len(dashboard.Panels) == 0 {
		t.Fatalf("the dashboard has %d panels: %v", len(dashboard.Panels), err)
	}
	queries := []string{"sum(up) == 2"}
	variables := strings.NewReplacer("$job", "covey", "$function", "default/echo", "$__rate_interval", "5m")
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			queries = append(queries, variables.Replace(target.Expr))
		}
	}
	for _, metric := range regexp.MustCompile(`covey_\w+`).FindAllString(monitoringFile(t, "alerts.yml"), -1) {
		if !regexp.MustCompile(`^covey_(certificate_|token_|backup_age|connection_)`).MatchString(metric) { // this cluster has none of these
			queries = append(queries, metric)
		}
	}
	for _, query := range queries {
		testenv.Eventually(t, query, func() error {
			if hasData(address, query) == nil {
				return nil
			}
			// A rate needs traffic between two scrapes.
			_, called := cl.Invoke(t.Context(), &client.Call{Function: "echo", Body: []byte("{}")})
			_, sent := cl.Publish(t.Context(), "default", "queue", "orders", wire.Publication{Event: wire.Event{Text: "{}"}})
			return errors.Join(called, sent, hasData(address, query))
		})
	}
}

// consume creates a queue, and a trigger that delivers its messages to a function.
func consume(t *testing.T, cl *client.Client, queue, function string) {
	t.Helper()
	if _, err := cl.PutSource(t.Context(), "default", "queue", queue, wire.SourceSpec{}, 0); err != nil {
		t.Fatal(err)
	}
	if _, err := cl.PutTrigger(t.Context(), "default", queue, wire.TriggerSpec{Function: function, Queue: queue}, 0); err != nil {
		t.Fatal(err)
	}
}

func monitoringFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(monitoringDir, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// startPrometheus runs the example configuration against a cluster, and returns the
// server's address. Only the targets and intervals differ from the example.
func startPrometheus(t *testing.T, program string, c *nodetest.Cluster) string {
	t.Helper()
	cl := c.Client()
	defer cl.Close()
	token, err := cl.CreateToken(t.Context(), wire.TokenRequest{Scopes: []string{"read"}})
	if err != nil {
		t.Fatal(err)
	}
	var targets []string
	for _, n := range c.Nodes {
		targets = append(targets, n.APIAddr().String())
	}
	local := strings.NewReplacer("node-1:7070, node-2:7070, node-3:7070", strings.Join(targets, ", "), "15s", "2s")
	dir, address := t.TempDir(), loopback.Address(t)
	for name, text := range map[string]string{
		"prometheus.yml": local.Replace(monitoringFile(t, "prometheus.yml")),
		"alerts.yml":     monitoringFile(t, "alerts.yml"),
		"covey.token":    token.Secret + "\n",
		"covey-ca.pem":   string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Nodes[0].Cluster().Authority().Certificate()})),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.CommandContext(t.Context(), program, "--config.file", dir+"/prometheus.yml",
		"--storage.tsdb.path", dir+"/data", "--web.listen-address", address, "--log.level", "warn")
	cmd.Stderr = t.Output()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the test's context has killed it
	return address
}

// hasData returns nil if a query yields at least one number.
func hasData(address, query string) error {
	resp, err := http.Get("http://" + address + "/api/v1/query?query=" + url.QueryEscape(query))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	var reply struct {
		Error string
		Data  struct{ Result []struct{ Value [2]any } }
	}
	if err := json.NewDecoder(resp.Body).Decode(&reply); err != nil {
		return fmt.Errorf("%s: %w", resp.Status, err)
	}
	for _, series := range reply.Data.Result {
		if series.Value[1] != "NaN" {
			return nil
		}
	}
	return fmt.Errorf("no data in %+v", reply)
}
