shoal: {enabled: true}
global:
  # The StatefulSet that Kubernetes seems to have, if `pods` is not 0. `down` has the names of the pods that are not ready.
  installed: {pods: 0, size: 8Gi, down: [], hasSamePods: false}
