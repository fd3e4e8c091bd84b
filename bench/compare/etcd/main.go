// Command etcd is the unmodified etcd server. Neither Debian nor conda-forge packages version 3.6,
// and `go install` refuses the server's own module.
package main

import (
	"os"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

func main() { etcdmain.Main(os.Args) }
