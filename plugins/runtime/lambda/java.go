package lambda

import (
	"archive/zip"
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

const (
	javaClient    = "com.amazonaws.services.lambda.runtime.api.client.AWSLambda"
	javaClientJar = "aws-lambda-java-runtime-interface-client*.jar"
	// minJava is the oldest release that compiles our client.
	minJava = 11
	// javaOverhead is the memory that the JVM and this process need besides the heap.
	javaOverhead = 112 << 20
)

// java configures p to run AWS's client if the package, a layer or the cluster has it,
// and ours otherwise.
func (p *program) java(s *runtimesdk.Setup) error {
	classpath := append([]string{s.Code}, glob(s.Code, "lib/*.jar")...)
	roots := layers(s.Code)
	if dir := s.Env.Get(frame.EnvProvidedDir); dir != "" {
		roots = append(roots, dir)
	}
	hasClient := isFile(filepath.Join(s.Code, classFile(javaClient))) || len(glob(s.Code, "lib/"+javaClientJar)) > 0
	for _, root := range roots {
		if !hasClient && len(glob(root, "java/lib/"+javaClientJar)) > 0 {
			// As on AWS, the client's interfaces hide the package's, which may be older.
			hasClient = true
			classpath = append(glob(root, "java/lib/aws-lambda-java-core*.jar"), classpath...)
		}
		classpath = append(append(classpath, filepath.Join(root, "java")), glob(root, "java/lib/*.jar")...)
	}
	class, _, _ := strings.Cut(p.handler, "::")
	declared, _ := strconv.Atoi(strings.TrimPrefix(p.execution, string(java)))
	jdk, err := chooseJDK(installedJDKs(), max(minJava, classRelease(classpath, class)), declared)
	if err != nil {
		return err
	}
	p.execution = cmp.Or(p.execution, fmt.Sprint(java, jdk.release))
	main := javaClient
	if !hasClient {
		javac := filepath.Join(jdk.home, "bin", "javac")
		dir, err := p.compiled(s, "CoveyLambda.class", "*.java", func(out string) ([]string, error) {
			if !isFile(javac) {
				return nil, invalidPackage("%s has no javac to compile Covey's Lambda client: install a JDK on the nodes, "+
					"or add aws-lambda-java-runtime-interface-client to the package or a layer", jdk.home)
			}
			// Without invokedynamic, string concatenation costs no time at startup.
			return []string{
				javac, "-J-XX:+UseSerialGC", "-J-XX:TieredStopAtLevel=1", "-J-Xmx48m", "-J-XX:-UsePerfData",
				"--release", strconv.Itoa(minJava), "-proc:none", "-XDstringConcat=inline", "-d", out,
			}, nil
		})
		if err != nil {
			return err
		}
		main = "CoveyLambda"
		classpath = append(classpath, dir)
	}
	p.path = filepath.Join(jdk.home, "bin", "java")
	p.args = slices.Concat([]string{p.path}, javaOptions(s, jdk.release), p.shareClasses(s, jdk.release, classpath, main), []string{main, p.handler})
	return nil
}

// javaOptions returns the JVM's flags, which favour a fast start. Flags override
// JAVA_TOOL_OPTIONS, so it omits those that the function sets there.
func javaOptions(s *runtimesdk.Setup, release int) []string {
	flags := []string{"-XX:-UsePerfData", "--add-opens=java.base/java.util=ALL-UNNAMED"}
	own := s.Env.Get("JAVA_TOOL_OPTIONS")
	if release >= 24 { // It warns about every native library otherwise.
		flags = append(flags, "--enable-native-access=ALL-UNNAMED")
	}
	if !regexp.MustCompile(`\+Use\w+GC\b`).MatchString(own) {
		flags = append(flags, "-XX:+UseSerialGC")
	}
	if !strings.Contains(own, "Tiered") {
		flags = append(flags, "-XX:TieredStopAtLevel=1")
	}
	// The JVM cannot see the instance's limit.
	if memory := int64(s.Memory); memory > 0 && !strings.Contains(own, "-Xm") {
		heap := min(max(memory-javaOverhead, memory/3), memory*85/100) >> 10
		flags = append(flags, fmt.Sprintf("-Xmx%dk", heap), fmt.Sprintf("-Xms%dk", heap/4))
	}
	return flags
}

// jdk is an installation of Java, with or without a compiler.
type jdk struct {
	home    string
	release int
}

// installedJDKs lists the node's installations, starting with the one in PATH.
func installedJDKs() (all []jdk) {
	first, _ := interpreter("java")
	version := regexp.MustCompile(`(?m)^JAVA_VERSION="(?:1\.)?(\d+)`)
	for _, path := range append([]string{first}, glob("/usr/lib/jvm", "*/bin/java")...) {
		path, err := filepath.EvalSymlinks(path)
		home := filepath.Dir(filepath.Dir(path))
		text, _ := os.ReadFile(filepath.Join(home, "release"))
		if m := version.FindSubmatch(text); err == nil && m != nil {
			release, _ := strconv.Atoi(string(m[1]))
			all = append(all, jdk{home, release})
		}
	}
	return all
}

// chooseJDK returns the declared release if the node has it, or else the first that is
// new enough.
func chooseJDK(all []jdk, needed, declared int) (jdk, error) {
	newest := 0
	for _, j := range all {
		newest = max(newest, j.release)
		if j.release == declared && declared >= needed {
			return j, nil
		}
	}
	if i := slices.IndexFunc(all, func(j jdk) bool { return j.release >= needed }); i >= 0 {
		return all[i], nil
	}
	if newest == 0 {
		return jdk{}, invalidPackage("this node has no Java, which the package needs: install a JDK under /usr, or run `covey runtime install java21`")
	}
	return jdk{}, invalidPackage("the package needs Java %d, but this node has %d: install a newer JDK in /usr/lib/jvm, "+
		"or compile with --release %[2]d", needed, newest)
}

func classFile(class string) string { return strings.ReplaceAll(class, ".", "/") + ".class" }

// classRelease returns the Java release that a class was compiled for, or 0 if the
// classpath lacks it.
func classRelease(classpath []string, class string) int {
	const java0 = 44 // the major version of a class file is its release plus this
	read := func(files fs.FS) int {
		f, err := files.Open(classFile(class))
		if err != nil {
			return 0
		}
		defer f.Close() // read-only
		var head [8]byte
		if _, err := io.ReadFull(f, head[:]); err != nil {
			return 0
		}
		return int(binary.BigEndian.Uint16(head[6:])) - java0
	}
	for _, entry := range classpath {
		release := read(os.DirFS(entry))
		if jar, err := zip.OpenReader(entry); err == nil {
			release = read(jar)
			_ = jar.Close() // read-only
		}
		if release > 0 {
			return release
		}
	}
	return 0
}
