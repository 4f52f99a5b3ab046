package input

import (
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
)

// HasFSGroup reports whether Kubernetes' fsGroup explains the group's access to a directory and its files: this
// process is in a pod, and the directory has the setgid bit. A directory that everybody can write to does not count.
func HasFSGroup(dir string) bool {
	if os.Getenv("KUBERNETES_SERVICE_HOST") == "" {
		return false
	}
	info, err := os.Stat(dir)
	return err == nil && info.Mode()&fs.ModeSetgid != 0 && info.Mode()&0o002 == 0
}

// isUnderFSGroup is [HasFSGroup] for the directory of a file, which may be named by a symbolic link.
func isUnderFSGroup(path string) bool {
	file, err := filepath.EvalSymlinks(path)
	return err == nil && HasFSGroup(filepath.Dir(file))
}

// fsGroupAdvice continues the refusal of a mode that Kubernetes may have set, and would set again after a chmod.
func fsGroupAdvice(path string, mode fs.FileMode) string {
	switch {
	case runtime.GOOS != "linux" || !isOnlyForGroup(mode):
		return ""
	case IsOnReadOnlyMount(path):
		return "; in Kubernetes, fsGroup always gives the group access to a Secret, so use crypto.LoadSharedIdentity"
	}
	return "; with Kubernetes' fsGroup, keep it in a directory of the volume that others cannot write to"
}
