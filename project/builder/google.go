package builder

import (
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/covey-dev/covey/project"
)

// These are what the rules propose for Google's Functions Framework, and ask of the user.
const (
	googleCommand = "functions-framework --target=NAME"
	googleAsk     = "Replace NAME with gcloud's --entry-point. For a function (data, context) of the first generation, add --signature-type=event.\n" +
		googleTriggers
	firebaseAsk = "Replace NAME with the function's name. Unless it serves HTTP, add --signature-type=cloudevent, or --signature-type=event for Firebase's v1.\n" +
		"Set GCLOUD_PROJECT in env. " + googleTriggers
	googleTriggers = "Give it its events with triggers, such as {topic: news}, {bucket: photos, changes: created} or {table: users, firestore: written}."

	googleGoModule = "github.com/GoogleCloudPlatform/functions-framework-go"
)

// proposeFirebase comes before the start script, which in Firebase's projects opens a shell for developers.
func (p *folder) proposeFirebase(file string) error {
	start := p.npm.Scripts["start"]
	startsServer := start != "" && !strings.Contains(start, "shell") && !strings.Contains(start, "firebase ")
	if p.m.Handler != "" || startsServer {
		return nil
	}
	made := p.proposal(rule{dependency: "firebase-functions", command: googleCommand, ask: firebaseAsk}, file)
	if file == "package.json" && !p.dependsOn("@google-cloud/functions-framework") { // Python's package brings it along
		made.Obstacle = "Run `npm install @google-cloud/functions-framework`. " + made.Obstacle
	}
	return made
}

// proposeGoogleGo proposes the program that starts the framework. Google's own build adds one, so a project may lack it.
func (p *folder) proposeGoogleGo(file string) error {
	module, err := project.ReadText(p.dir, file)
	if !strings.Contains(module, googleGoModule+" ") || p.m.Handler+p.m.Build != "" {
		return err
	}
	ask := "Set FUNCTION_TARGET in env to gcloud's --entry-point.\n" + googleTriggers
	folder := "./cmd"
	programs, _ := fs.Glob(os.DirFS(p.dir), "cmd/*/main.go") // the pattern is valid
	switch {
	case p.hasTopLevelMain():
		folder = "."
	case p.find("cmd/main.go") != "":
	case len(programs) == 1:
		folder = "./" + path.Dir(programs[0])
	default:
		ask = "Add cmd/main.go, which imports your package and calls funcframework.Start(os.Getenv(\"PORT\")), and run `go mod tidy`.\n" + ask
	}
	made := p.proposeServer("Google's Functions Framework", "go run "+folder, "this program starts the framework")
	made.Obstacle = ask
	return made
}
