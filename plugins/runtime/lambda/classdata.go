package lambda

import (
	"archive/zip"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

const (
	// minClassData is the first Java that can archive its classes when it exits.
	minClassData = 13
	// trainingTimeout bounds a handler's initialization during preparation, and dumpTimeout the exit after it.
	trainingTimeout, dumpTimeout = 15 * time.Second, time.Minute
)

// shareClasses returns the JVM's flags for a class path. They use an archive of the classes that the
// handler's initialization loads (AppCDS), which it makes during preparation.
func (p *program) shareClasses(s *runtimesdk.Setup, release int, classpath []string, main string) []string {
	plain := []string{"-cp", strings.Join(classpath, ":")}
	own := s.Env.Get("JAVA_TOOL_OPTIONS")
	declined := regexp.MustCompile(`-Xshare|-XX:\S*(Archive|AOT)`).MatchString(own)
	if s.Cache == "" || release < minClassData || declined {
		return plain
	}
	// The function's variables may choose another JVM than preparation did.
	stem := fmt.Sprintf("%s/%.8x", s.Cache, sha256.Sum256(fmt.Append(nil, p.path, classpath)))
	// The JVM archives only the jars before the first folder. So a jar of its classes takes the place
	// of each folder, which moves to the end. Its resources are then still files.
	var jars, folders []string
	for _, entry := range classpath {
		if isDir(entry) {
			jars = append(jars, folderJar(stem, len(folders)))
			folders = append(folders, entry)
		} else if isFile(entry) {
			jars = append(jars, entry)
		}
	}
	flags := []string{"-Xlog:cds*=off", "-cp", strings.Join(slices.Concat(jars, folders), ":")}
	if s.Preparing {
		err := packFolders(stem, folders, jars)
		if err == nil {
			err = p.train(s, stem+".jsa", slices.Concat(javaOptions(s, release), flags, []string{main, p.handler}))
		}
		if err != nil { // The function only starts more slowly.
			fmt.Fprintln(os.Stderr, "covey: cannot archive classes:", err)
		}
	}
	if !isFile(stem + ".jsa") {
		return plain
	}
	return append(flags, "-XX:SharedArchiveFile="+stem+".jsa")
}

func folderJar(stem string, i int) string { return fmt.Sprint(stem, "-", i, ".jar") }

// packFolders writes a jar for each folder, with its classes and the resources that one of jars would hide.
func packFolders(stem string, folders, jars []string) error {
	hidden := map[string]bool{}
	for _, path := range jars {
		if jar, err := zip.OpenReader(path); err == nil {
			for _, f := range jar.File {
				hidden[f.Name] = true
			}
			_ = jar.Close() // read-only
		}
	}
	// These would change how the JVM reads the jar.
	delete(hidden, "META-INF/MANIFEST.MF")
	delete(hidden, "META-INF/INDEX.LIST")
	for i, folder := range folders {
		out, err := os.Create(folderJar(stem, i))
		if err != nil {
			return err
		}
		jar := zip.NewWriter(out)
		files := os.DirFS(folder)
		err = fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
			wanted := hidden[name] || strings.HasSuffix(name, ".class")
			if err != nil || d.IsDir() || !wanted {
				return err
			}
			in, err := files.Open(name)
			if err != nil {
				return err
			}
			defer in.Close() // read-only
			w, err := jar.CreateHeader(&zip.FileHeader{Name: name})
			if err == nil {
				_, err = io.Copy(w, in)
			}
			return err
		})
		if err := errors.Join(err, jar.Close(), out.Close()); err != nil {
			return err
		}
	}
	return nil
}

// train runs the JVM until it asks for a call or reports an error, and has it write an archive.
func (p *program) train(s *runtimesdk.Setup, archive string, args []string) error {
	api, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return err
	}
	defer api.Close()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	cmd := exec.CommandContext(ctx, p.path, append([]string{"-XX:ArchiveClassesAtExit=" + archive + ".new"}, args...)...)
	cmd.Dir = s.Code
	cmd.WaitDelay = dumpTimeout
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	// AWS's SDK builds no client without a region.
	cmd.Env = append(os.Environ(), "AWS_LAMBDA_RUNTIME_API="+api.Addr().String(), "LAMBDA_TASK_ROOT="+s.Code, "AWS_REGION=us-east-1")
	exited := make(chan error, 1)
	go func() {
		exited <- cmd.Run()
		_ = api.Close() // ends Accept
	}()
	_ = api.SetDeadline(time.Now().Add(trainingTimeout)) // fails only if it is closed
	if conn, err := api.Accept(); err == nil {
		defer conn.Close()
	}
	stop()
	if err := <-exited; cmd.ProcessState == nil || !cmd.ProcessState.Exited() { // the archive may be incomplete
		return err
	}
	return os.Rename(archive+".new", archive)
}
