shoal: {enabled: true}
global:
  # The StatefulSet that Kubernetes seems to have, if `pods` is not 0.
  installed: {pods: 0, size: 8Gi}
