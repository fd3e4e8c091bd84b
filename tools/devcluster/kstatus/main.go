// Command kstatus prints the verdict of the kstatus library on each Kubernetes object of its input.
//
// The input has one JSON object on each line. Flux and Helm use the library to wait for resources.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/cli-utils/pkg/kstatus/status"
)

func main() {
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var object unstructured.Unstructured
		if err := input.Decode(&object); err != nil {
			log.Fatal(err)
		}
		result, err := status.Compute(&object)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(result.Status)
	}
}
