package wire

import "time"

// RuntimeUploads is the app under which clients upload the layers of a runtime. It need not exist.
const RuntimeUploads = "covey-runtimes"

// Runtime is a managed runtime: an image whose interpreter and libraries replace those of the nodes.
type Runtime struct {
	// Name is a language with its version, such as python3.13 or python3.13-ffmpeg.
	Name    string       `json:"name"`
	Current RuntimeImage `json:"current"`
	// Previous is the image to which a rollback returns.
	Previous *RuntimeImage `json:"previous,omitempty"`
	// Users lists, as APP/NAME, the functions whose live versions use it, as far as the caller may see them.
	Users []string `json:"users"`
	// Warnings names the nodes and functions that an installation could not try.
	Warnings []string `json:"warnings,omitempty"`
}

// RuntimeImage is one installation of a runtime.
type RuntimeImage struct {
	// Version is what the interpreter reports, such as 3.13.5.
	Version   string     `json:"version"`
	Installed time.Time  `json:"installed"`
	Artifacts []Artifact `json:"artifacts"`
}

// InstallRequest is the body of a PUT on a runtime.
type InstallRequest struct {
	// Artifacts has an image for each platform.
	Artifacts []Artifact `json:"artifacts"`
	// NoCheck does not start the runtime's functions first. The interpreter must still run.
	NoCheck bool `json:"no_check,omitempty"`
}
