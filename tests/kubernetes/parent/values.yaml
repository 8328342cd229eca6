shoal: {enabled: true}
