<?xml version="1.0" encoding="UTF-8"?>
<!-- Java programs for a cluster with a password. The test sets `work`, the directory for all build results. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>shoal.example</groupId>
  <artifactId>programs</artifactId>
  <version>1</version>
  <packaging>pom</packaging>

  <modules>
    <module>jedis</module>
    <module>service</module>
  </modules>

  <properties>
    <work>target</work>
    <maven.compiler.release>25</maven.compiler.release>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
  </properties>

  <build>
    <directory>${work}/${project.artifactId}</directory>
    <pluginManagement>
      <plugins>
        <plugin>
          <artifactId>maven-resources-plugin</artifactId>
          <version>3.5.0</version>
        </plugin>
        <plugin>
          <artifactId>maven-compiler-plugin</artifactId>
          <version>3.16.0</version>
        </plugin>
        <plugin>
          <artifactId>maven-dependency-plugin</artifactId>
          <version>3.11.0</version>
          <configuration>
            <outputDirectory>${project.build.directory}/lib</outputDirectory>
            <includeScope>runtime</includeScope>
          </configuration>
        </plugin>
      </plugins>
    </pluginManagement>
  </build>
</project>
